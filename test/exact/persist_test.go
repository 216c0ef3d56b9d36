// SPDX-License-Identifier: Apache-2.0

//go:build linux

package exact

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral/internal/testutil/lab"
)

const persistent = "jcs.region.X.cacheattributes.Mode=exact\njcs.region.X.cacheattributes.Persist=true\n"

// persistentCluster runs services on the first hosts.
func persistentCluster(t *testing.T, hosts, running int) *cluster {
	c := emptyCluster(t, hosts)
	for i := range hosts {
		c.write(i, "x.ccf", persistent)
		if i < running {
			c.start(i)
		}
	}
	return c
}

// answer repeats a command until it has no error.
func (c *cluster) answer(i int, args ...any) (reply string) {
	c.t.Helper()
	conn := c.connect(i)
	defer conn.Close()
	lab.Eventually(c.t, time.Minute, func() error {
		out, err := conn.Do(c.t.Context(), args...).Result()
		reply = fmt.Sprint(out)
		return err
	})
	return reply
}

func (c *cluster) expect(i int, want string, args ...any) {
	c.t.Helper()
	if got := c.answer(i, args...); got != want {
		c.t.Fatalf("host %d: %v is %.200s, want %s", i, args, got, want)
	}
}

// A writer counts up a key of its own, with values that are large enough to cause compactions.
type writer struct {
	key         string
	acked, sent int
}

// run writes until the first error.
func (w *writer) run(c *cluster, host int, total *atomic.Int64) {
	conn, padding := c.connect(host), strings.Repeat("p", 4000)
	defer conn.Close()
	for {
		w.sent++
		if conn.MSet(c.t.Context(), w.key, w.sent, fmt.Sprint(w.key, "/", w.sent%50), padding).Err() != nil {
			return
		}
		w.acked = w.sent
		total.Add(1)
	}
}

func TestKillAll(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			c := persistentCluster(t, hosts, hosts)
			c.whole()
			writers := []*writer{{key: "a"}, {key: "b"}, {key: "c"}}
			var fence int64
			for n := range lab.Count(3, 100) {
				c.killRound(n, writers)
				lock := fmt.Sprint("lock", n)
				c.answer(0, "SET", lock, "owner", "EX", 3600)
				var next int64
				fmt.Sscan(c.answer(hosts-1, "LATERAL.FENCE", lock, "owner"), &next)
				if next <= fence {
					t.Fatalf("round %d: token %d follows %d", n, next, fence)
				}
				fence = next
				c.expect(0, "owner", "GET", "lock0")
			}
		})
	}
}

// killRound kills all services under load, and starts them in a random order.
func (c *cluster) killRound(n int, writers []*writer) {
	t, hosts := c.t, len(c.Hosts)
	r := &round{prefix: fmt.Sprint(n, "/"), began: time.Now()}
	c.answer(0, "MSETNX", r.prefix+"0", 0, r.prefix+"3", 0, r.prefix+"3b", 0)
	var clients, writing sync.WaitGroup
	var written atomic.Int64
	defer r.stop.Store(true)
	for id := range 4 {
		clients.Go(func() { r.client(t.Context(), c.connect(id%hosts), id) })
	}
	for i, w := range writers {
		writing.Go(func() { w.run(c, i%hosts, &written) })
	}
	r.await(t, 10+rand.Int64N(60))
	for _, p := range c.procs {
		p.Signal(syscall.SIGKILL)
	}
	for _, p := range c.procs {
		p.Wait(time.Minute)
	}
	writing.Wait()
	for _, i := range rand.Perm(hosts) {
		c.start(i)
		if rand.IntN(2) == 0 {
			c.procs[i].WaitLine("msg=started", time.Minute)
		}
	}
	for _, w := range writers {
		var got int
		fmt.Sscan(c.answer(rand.IntN(hosts), "INCRBY", w.key, 0), &got)
		if got < w.acked || got > w.sent {
			t.Fatalf("round %d: %s is %d; %d was acknowledged, and %d sent", n, w.key, got, w.acked, w.sent)
		}
	}
	r.await(t, 40)
	r.stop.Store(true)
	clients.Wait()
	if result := check(r.history); result != porcupine.Ok {
		t.Fatalf("round %d: the history is %s: %v", n, result, r.history)
	}
	t.Logf("round %d: %d large writes, longest gap %v", n, written.Load(), r.longestGap())
}

func (c *cluster) stopCleanly(hosts ...int) {
	c.t.Helper()
	for _, i := range hosts {
		c.procs[i].Signal(syscall.SIGTERM)
	}
	for _, i := range hosts {
		if err := c.procs[i].Wait(time.Minute); err != nil {
			c.t.Fatalf("host %d: %v", i, err)
		}
	}
}

func TestCleanStopsOfAll(t *testing.T) {
	c := persistentCluster(t, 2, 2)
	c.whole()
	c.answer(0, "SET", "brief", "v", "EX", 1800)
	c.answer(0, "SET", "lasting", "v", "EX", 7200)
	c.stopCleanly(0)
	c.answer(1, "SET", "late", "v")
	c.stopCleanly(1)
	for i := range c.Hosts {
		c.write(i, "clock", "1h")
	}
	c.start(0)
	c.says(0, "get X late", 2, "waits for oxgw02/s, where later writes may be")
	c.start(1)
	c.expect(0, "[<nil> v v]", "MGET", "brief", "lasting", "late")
	c.whole()
	c.stopCleanly(0, 1)
	c.start(1)
	c.start(0)
	c.expect(1, "[<nil> v v]", "MGET", "brief", "lasting", "late")
}

func TestCrashOfOneOfTwoHealsWithoutPersist(t *testing.T) {
	c := newCluster(t, 2)
	for n, victim := range []int{c.whole(), 0, 1} {
		c.answer(victim, "SET", "key", n)
		c.whole()
		c.procs[victim].Kill()
		c.start(victim)
		c.expect(victim, fmt.Sprint(n), "GET", "key")
		c.whole()
	}
}

func TestDamagedFileIsKeptAndRefilled(t *testing.T) {
	c := persistentCluster(t, 2, 2)
	c.whole()
	c.answer(0, "SET", "key", "kept")
	c.procs[0].Kill()
	c.procs[1].Kill()
	logs, _ := filepath.Glob(c.path(0, "state/s.data/exact/X/*.log"))
	f, err := os.OpenFile(logs[0], os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte("garbage"), 100)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	c.start(0)
	c.procs[0].WaitLine(logs[0]+" is damaged", time.Minute)
	c.start(1)
	c.expect(0, "kept", "GET", "key")
	c.says(0, "mesh", 0, "kept with the suffix .damaged")
	if _, err := os.Stat(logs[0] + ".damaged"); err != nil {
		t.Error(err)
	}
}

func TestClonedHostIsAThirdMember(t *testing.T) {
	c := persistentCluster(t, 3, 2)
	c.answer(0, "SET", "key", "old")
	if err := os.CopyFS(c.path(2, "state"), os.DirFS(c.path(0, "state"))); err != nil {
		t.Fatal(err)
	}
	c.answer(0, "SET", "key", "new")
	c.start(2)
	c.procs[2].WaitLine("joins as a new member", time.Minute)
	c.whole()
	c.procs[0].Kill()
	c.expect(2, "new", "GET", "key")
}

func TestPersistIsSwitchedHostByHost(t *testing.T) {
	c := newCluster(t, 2)
	roll := func(text string) {
		for i := range c.Hosts {
			c.stopCleanly(i)
			c.write(i, "x.ccf", text)
			c.start(i)
			c.whole()
		}
	}
	c.answer(0, "SET", "key", "first")
	roll(persistent)
	roll("jcs.region.X.cacheattributes.Mode=exact\n")
	c.expect(0, "first", "GET", "key")
	c.answer(0, "SET", "key", "second")
	roll(persistent)
	for i := range c.Hosts {
		c.procs[i].Kill()
	}
	c.start(1)
	c.start(0)
	c.expect(0, "second", "GET", "key")
}
