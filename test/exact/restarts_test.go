// SPDX-License-Identifier: Apache-2.0

//go:build linux

package exact

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// client returns a connection that the test closes.
func (c *cluster) client(i int) *redis.Client {
	conn := c.connect(i)
	c.t.Cleanup(func() { conn.Close() })
	return conn
}

// fill writes keys of 100 kB.
func (c *cluster) fill(i, keys int) {
	conn, value := c.client(i), strings.Repeat("x", 100_000)
	for key := range keys {
		must(c.t, conn.Set(c.t.Context(), strconv.Itoa(key), value, 0).Err())
	}
}

// throttle limits what each host sends. The queue is that of a switch, a few packets long.
func (c *cluster) throttle(rate string) {
	for _, h := range c.Hosts {
		h.Run("tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate", rate, "burst", "64k", "latency", "20ms")
	}
}

// stop returns the exit status of a clean stop.
func (c *cluster) stop(i int) int {
	c.t.Helper()
	c.procs[i].Signal(syscall.SIGTERM)
	return c.status(i)
}

func (c *cluster) status(i int) int {
	c.t.Helper()
	err := c.procs[i].Wait(2 * time.Minute)
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return exit.ExitCode()
	}
	must(c.t, err)
	return 0
}

func (c *cluster) handOver(i int) {
	c.t.Helper()
	if status := c.stop(i); status != 0 {
		c.t.Fatalf("host %d ends with status %d", i, status)
	}
}

func (c *cluster) awaitReady(i int) {
	c.t.Helper()
	lab.Eventually(c.t, 2*time.Minute, func() error {
		out, err := exec.Command("lateral", "ready", "--wait", "1s", "--runtime-dir", c.path(i, "run")).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// count increments a counter and writes 1 MB/s until stop is called, which returns the last value.
// Any error fails the test.
func (c *cluster) count(i int, from int64) (stop func() int64) {
	ctx, cancel := context.WithCancel(c.t.Context())
	conn, value := c.client(i), strings.Repeat("y", 50_000)
	var writer sync.WaitGroup
	writer.Go(func() {
		pace := time.NewTicker(50 * time.Millisecond)
		defer pace.Stop()
		for ctx.Err() == nil {
			<-pace.C
			n, err := conn.Incr(context.Background(), "counter").Result()
			if err == nil {
				err = conn.Set(context.Background(), "ballast", value, 0).Err()
			}
			if err != nil || n != from+1 {
				c.t.Errorf("host %d counts %d after %d: %v", i, n, from, err)
				return
			}
			from = n
		}
	})
	stop = func() int64 {
		cancel()
		writer.Wait()
		return from
	}
	c.t.Cleanup(func() { stop() })
	return stop
}

func (c *cluster) holdsKeys(i int, want int64) {
	c.t.Helper()
	if got, err := c.client(i).DBSize(c.t.Context()).Result(); got != want || err != nil {
		c.t.Fatalf("host %d has %d of %d keys: %v", i, got, want, err)
	}
}

// A copy takes about 10 s, in which the other host is written to.
func TestRollingRestartOnASlowLink(t *testing.T) {
	c := newCluster(t, 2)
	c.fill(0, 400)
	c.throttle("32mbit")
	var counter int64
	for i := range 2 {
		stop := c.count(1-i, counter)
		c.handOver(i)
		c.start(i)
		c.says(1-i, "mesh --nodes 2", 1, "to catch up and, where wanted, to vote")
		c.awaitReady(i)
		counter = stop()
	}
	c.holdsKeys(1, 402)
	if got, err := c.client(1).Get(t.Context(), "counter").Int64(); got != counter || err != nil {
		t.Errorf("%d of %d increments: %v", got, counter, err)
	}
}

// copying returns two hosts of which the first has just been restarted and is being sent its copy.
func copying(t *testing.T) *cluster {
	c := newCluster(t, 2)
	c.fill(0, 400)
	c.throttle("24mbit")
	c.handOver(0)
	c.start(0)
	c.says(0, "ready", 1, "receiving a copy")
	return c
}

func TestOnlyCopyWaitsForItsSuccessor(t *testing.T) {
	c := copying(t)
	c.handOver(1)
	c.holdsKeys(0, 400)
}

func TestStopFailsIfTheSuccessorHangs(t *testing.T) {
	c := copying(t)
	c.procs[1].Signal(syscall.SIGTERM)
	c.procs[0].Stop()
	if status := c.status(1); status != 1 {
		t.Errorf("status %d", status)
	}
	c.procs[1].WaitLine("no reachable member has a complete copy", time.Second)
}

func TestWholeClusterStops(t *testing.T) {
	c := newCluster(t, 3)
	c.fill(0, 3)
	for _, p := range c.procs {
		p.Signal(syscall.SIGTERM)
	}
	var lines []string
	for i, p := range c.procs {
		if status := c.status(i); status != 0 {
			t.Errorf("host %d ends with status %d", i, status)
		}
		lines = append(lines, p.Lines()...)
	}
	if !slices.ContainsFunc(lines, func(l string) bool {
		return strings.Contains(l, "region ends with this node") && strings.Contains(l, "keys=3")
	}) {
		t.Error("no node warns of the loss")
	}
	for i := range c.Hosts {
		c.start(i)
	}
	c.procs[c.whole()].WaitLine("founded anew", time.Minute)
}

// The stop comes at any moment between the start and the vote.
func TestStopJustAfterJoining(t *testing.T) {
	c := newCluster(t, 2)
	conn := c.client(0)
	for round := range lab.Count(20, 100) {
		c.handOver(1)
		if n, err := conn.Incr(t.Context(), "rounds").Result(); n != int64(round+1) || err != nil {
			t.Fatalf("round %d: %d, %v", round+1, n, err)
		}
		c.start(1)
		c.procs[1].WaitLine([]string{"link up", "exact region has a leader"}[round%2], time.Minute)
	}
}

func TestFiveHostsSurviveTwo(t *testing.T) {
	c := newCluster(t, 5)
	for round := range lab.Count(2, 8) {
		leader := c.whole()
		c.says(leader, fmt.Sprint("put X key v", round), 0, "")
		first, second, survivor := (leader+1+round%4)%5, (leader+1+(round+1)%4)%5, leader
		c.Hosts[first].CableOut()
		c.says(survivor, "mesh", 1, "survives the loss of 1 voter") // while the group shrinks
		c.Hosts[second].CableOut()
		c.says(survivor, "get X key", 0, fmt.Sprint("v", round))
		c.Heal()
	}
}

func TestForgetThePartnerOfTwo(t *testing.T) {
	c := newCluster(t, 2)
	c.says(0, "put X key kept", 0, "")
	c.procs[0].Kill()
	c.says(1, "get X key", 2, "1 of 2 voters")
	c.says(1, "forget oxgw01/s", 0, "oxgw01/s")
	c.says(1, "get X key", 0, "kept")
}

func TestFollowerCutOffFromTheLeaderAlone(t *testing.T) {
	c := newCluster(t, 3)
	leader := c.whole()
	follower := (leader + 1) % 3
	c.Partition(c.Hosts[leader], c.Hosts[follower])
	c.procs[follower].WaitLine("link down", time.Minute)
	must(t, c.client(follower).Set(t.Context(), "key", "relayed", 0).Err())
	c.says(leader, "get X key", 0, "relayed")
}

var joinMB = flag.Int("join-mb", 100, "size of the region in TestMemoryOfAJoin")

// memory returns the resident and the peak resident MB of a process, and resets the peak.
func (c *cluster) memory(i int) (resident, peak int) {
	dir := fmt.Sprint("/proc/", c.procs[i].PID)
	text, err := os.ReadFile(dir + "/status")
	must(c.t, err)
	for line := range strings.Lines(string(text)) {
		fmt.Sscanf(line, "VmRSS: %d", &resident)
		fmt.Sscanf(line, "VmHWM: %d", &peak)
	}
	must(c.t, os.WriteFile(dir+"/clear_refs", []byte("5"), 0))
	return resident >> 10, peak >> 10
}

// The donor may grow by half the data. The joiner holds the data too, and what an empty process does.
func TestMemoryOfAJoin(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector multiplies the memory of the services")
	}
	for name, fill := range map[string]func(*cluster){
		"keys": func(c *cluster) { c.fill(0, 10**joinMB) },
		"queues": func(c *cluster) {
			conn, jobs := c.client(0), slices.Repeat([]any{strings.Repeat("j", 1000)}, 1000)
			for mb := range *joinMB {
				must(c.t, conn.RPush(c.t.Context(), fmt.Sprint("jobs", mb/50), jobs...).Err())
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			empty, _ := c.memory(1)
			c.handOver(1)
			fill(c)
			for _, i := range []int{1, 0} { // the second donor has no room left over from being written to
				before, _ := c.memory(1 - i)
				c.start(i)
				c.awaitReady(i)
				_, donor := c.memory(1 - i)
				_, joiner := c.memory(i)
				t.Logf("%d MB: the donor grows from %d to %d MB, the joiner from %d to %d MB", *joinMB, before, donor, empty, joiner)
				if donor-before > *joinMB/2 || joiner-empty > *joinMB*3/2 {
					t.Error("the join costs more than half the data again")
				}
				c.handOver(1 - i)
			}
		})
	}
}
