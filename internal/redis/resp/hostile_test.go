// SPDX-License-Identifier: Apache-2.0

//go:build ci && unix

package resp_test

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"text/tabwriter"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

var costs = flag.String("costs", "", "write what each attack costs, at full size, to this file")

// An attack describes the traffic of a malicious client, which run sends. Connections that run leaves open are
// closed after memory has been measured.
type attack struct {
	name string
	stat string // the INFO counter to check
	by   string // the expected value of the counter
	most int    // the allowed bytes of memory, in addition to perConn for each connection
	run  func(a *attacker)
}

// An attacker holds the server under test and the connections that one attack has opened.
type attacker struct {
	*hall
	scale int // 1, or 50 with the -costs flag
	sent  int
	conns []*respconn.Conn
	held  int // bytes in use, as recorded by measure
}

// measure records the memory in use. An attack calls it if the peak is over before the attack returns.
func (a *attacker) measure() { a.held = held() }

func (a *attacker) connect() *respconn.Conn {
	c := a.open()
	a.conns = append(a.conns, c)
	return c
}

// say writes s in the background, and waits until the server has read as much as it will. It does not read replies.
func (a *attacker) say(c *respconn.Conn, s string) {
	a.sent += len(s)
	go io.WriteString(c, s)
	synctest.Wait()
}

// pour pipelines n requests and discards the replies.
func (a *attacker) pour(c *respconn.Conn, n int, request func(i int) []string) {
	go io.Copy(io.Discard, c.In)
	for i := 0; i < n; {
		var b strings.Builder
		for ; i < n && b.Len() < 1<<16; i++ {
			words := request(i)
			fmt.Fprintf(&b, "*%d\r\n", len(words))
			for _, w := range words {
				fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(w), w)
			}
		}
		a.sent += b.Len()
		if _, err := io.WriteString(c, b.String()); err != nil {
			return
		}
	}
	synctest.Wait()
}

const (
	ofAttack  = 2000      // the server's maxclients
	perConn   = 48 << 10  // bytes that a connection costs: buffers, goroutine, client
	noise     = 256 << 10 // allowance for the node's background allocations
	pushQueue = 1 << 20
	answers   = 8 << 20
	unread    = 8 << 20
)

// spent returns the CPU time and the total bytes that this process has allocated.
func spent() (cpu time.Duration, allocated uint64) {
	var u syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), m.TotalAlloc
}

func held() int {
	runtime.GC()
	runtime.GC() // frees objects in pools and with finalizers
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc + m.StackInuse)
}

// A cost holds the measurements of one attack, for the table that -costs writes.
type cost struct {
	attack
	conns, sent, held, left int
	allocated               uint64
	cpu                     time.Duration
}

// For each attack, memory stays within the attack's allowance and the INFO counter has the expected value. After the
// attacker disconnects, most of the memory is freed and another client is still served.
func TestHostile(t *testing.T) {
	lab.Long(t)
	scale := 1
	if *costs != "" {
		scale = 50
	}
	var all []cost
	for _, at := range attacks(scale) {
		t.Run(at.name, func(t *testing.T) {
			inTime(t, func(c *resp.Config) {
				c.Limit = new(testLimit)
				withSetting("maxclients", fmt.Sprint(ofAttack))(c)
				withSetting("client-output-buffer-limit", fmt.Sprintf("pubsub %d 8mb 60", pushQueue))(c)
				withSetting("tracking-table-max-keys", fmt.Sprint(20_000*scale))(c)
				c.AnswerLimit, c.OutputLimit, c.SendTimeout = answers, unread, 20*time.Second
			}, func(t *testing.T, h *hall) {
				a := &attacker{hall: h, scale: scale}
				other := h.connect()
				other.Expect("OK", "SET", "big", strings.Repeat("v", 1<<20))
				other.Expect("#1", "HSET", "hash", "f", strings.Repeat("v", 1<<20))
				other.Expect("0", "ECHO", statOf(other, at.stat))
				before := held()
				cpu, allocated := spent()
				at.run(a)
				cpu2, allocated2 := spent()
				k := cost{attack: at, conns: len(a.conns), sent: a.sent, held: max(held(), a.held) - before, cpu: cpu2 - cpu, allocated: allocated2 - allocated}
				if got := statOf(other, at.stat); got != at.by {
					t.Errorf("%s: %s is %s, want %s", at.name, at.stat, got, at.by)
				}
				if most := at.most + perConn*len(a.conns) + noise; k.held > most {
					t.Errorf("%s: %d bytes held after %d were sent on %d connections, want at most %d", at.name, k.held, k.sent, k.conns, most)
				}
				for _, c := range a.conns {
					c.Close()
				}
				a.conns = nil
				synctest.Wait()
				other.Expect("OK", "SCRIPT", "FLUSH") // scripts are meant to outlive their connection
				if k.left = held() - before; k.left > 2<<20 && k.left > k.held/8 {
					t.Errorf("%s: %d of %d bytes are still held after the clients disconnected", at.name, k.left, k.held)
				}
				other.Expect("1", "ECHO", statOf(other, "connected_clients"))
				other.Expect("OK", "SET", "k", "v")
				other.Expect("v", "GET", "k")
				all = append(all, k)
			})
		})
	}
	if *costs != "" {
		writeCosts(t, all)
	}
}

func writeCosts(t *testing.T, all []cost) {
	f, err := os.Create(*costs)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fmt.Fprintf(f, "go test -tags ci ./internal/redis/resp -run Hostile -costs FILE: what attacker and front, in one process, used; held: while the attack lasts, left: after it\nMaxClients %d, PushLimit %d, AnswerLimit %d, OutputLimit %d, TrackedKeys 1000000\nmachine: %d cores, %s/%s, %s, %s\n\n",
		ofAttack, pushQueue, answers, unread, runtime.NumCPU(), runtime.GOOS, runtime.GOARCH, runtime.Version(), time.Now().UTC().Format("2006-01-02"))
	tw := tabwriter.NewWriter(f, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(tw, "connections\tbytes sent\tallocated\theld\tleft\tCPU\tcounted\t attack")
	for _, k := range all {
		fmt.Fprintf(tw, "%d\t%d\t%d\t%d\t%d\t%v\t%s %s\t %s\n", k.conns, k.sent, k.allocated, max(k.held, 0), max(k.left, 0), k.cpu.Round(100*time.Microsecond), k.by, k.stat, k.name)
	}
	tw.Flush()
}
