// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package interop

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

var slowLoader = flag.Int("slow", 100, "milliseconds that TestDeaf adds to the loading of a class")

// TestDeaf measures how often the listener of a JCS 1.3 node dies because Lateral connects while the node is opening
// its port (see docs/jcs/migration.md). -rounds sets the number of starts per scenario, and -parallel how many run at
// once. The window lasts a few milliseconds, while the JVM loads a class. java/Slow.java extends it by -slow
// milliseconds, to simulate a busy machine.
func TestDeaf(t *testing.T) {
	starts := *rounds
	if starts == 0 {
		t.Skip("a measurement, run with -rounds: a start takes a second or two of a processor")
	}
	needJava(t)
	g := generations[0]
	if *slowLoader != 0 {
		g.flags = fmt.Sprint("-Djava.system.class.loader=Slow -Dslow=", *slowLoader)
	}
	for _, kind := range []struct {
		name   string
		listed bool // the Java node lists Lateral in TcpServers
		anew   bool // the Lateral node is started with each Java node
	}{
		{"both list each other, Java is restarted", true, false},
		{"both list each other, both are started", true, true},
		{"only Lateral lists, Java is restarted", false, false},
		{"only Lateral lists, both are started", false, true},
	} {
		t.Run(kind.name, func(t *testing.T) {
			var deaf, all, took atomic.Int64
			defer func() {
				t.Logf("%s: %d of %d starts deaf; the others dialled after %v in the mean", kind.name, deaf.Load(), all.Load(),
					time.Duration(took.Load()/max(all.Load()-deaf.Load(), 1)).Round(time.Millisecond))
			}()
			const lives = 10 // Java starts per subtest
			t.Run("starts", func(t *testing.T) {
				for range starts / lives {
					t.Run("", func(t *testing.T) {
						t.Parallel()
						for i := 0; i < lives; {
							n := lives
							if kind.anew {
								n = 1
							}
							d, after := deafOf(t, g, n, kind.listed)
							deaf.Add(int64(d))
							took.Add(int64(after))
							all.Add(int64(n))
							i += n
						}
					})
				}
			})
		})
	}
}

// deafOf starts a Java node repeatedly while one Lateral node runs. It returns how often the Java listener died, and
// the total time that Lateral took to connect in the other starts.
func deafOf(t *testing.T, g generation, times int, listed bool) (deaf int, took time.Duration) {
	t.Helper()
	at, javaAt := lab.Port(t), lab.Port(t)
	java := node{g: g, port: javaAt, more: []string{".UdpDiscoveryEnabled=false"}}
	if listed {
		java.peers = []int{at}
	}
	l := open(t, node{g: g, port: at, peers: []int{javaAt}})
	defer l.Close()
	for range times {
		j := launch(t, java)
		seen := make(chan time.Time, 1)
		go func() { seen <- listens(j, javaAt) }()
		j.open()
		opened := <-seen
		if j.deaf() {
			deaf++
		} else {
			linked(t, l, g, 1)
			took += time.Since(opened)
		}
		j.kill()
	}
	return deaf, took
}

// listens waits until a JVM has opened a port, and returns when that was.
func listens(j *jvm, port int) (at time.Time) {
	table := fmt.Sprintf("/proc/%d/net/tcp6", j.cmd.Process.Pid)
	listening := fmt.Sprintf(":%04X 00000000000000000000000000000000:0000 0A", port)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		b, err := os.ReadFile(table)
		if err == nil && strings.Contains(string(b), listening) {
			break
		}
	}
	return time.Now()
}
