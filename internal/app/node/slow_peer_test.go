// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// logins writes a value of size bytes every 50 ms for the given duration, and returns the total latency of the
// writes. A failed write fails the test.
func (c *services) logins(name string, size int, lasting time.Duration) (waited time.Duration) {
	c.T.Helper()
	for i, end := 0, time.Now().Add(lasting); time.Now().Before(end); i++ {
		began := time.Now()
		c.put(name, "Rep", fmt.Sprint("login", i), strings.Repeat("v", size))
		waited += time.Since(began)
		time.Sleep(50 * time.Millisecond)
	}
	return waited
}

// blamed returns the reasons for which a node's mesh is incomplete.
func (c *services) blamed(name string) (reasons string) {
	for _, m := range c.nodes[name].Mesh().Missing {
		reasons += m.Reason + "\n"
	}
	return reasons
}

func (c *services) linkedNodes(n int, more ...string) {
	c.T.Helper()
	c.sessionNodes(n, append(more, linkedRegion)...)
	c.ready()
}

func TestSlowPeerIsLeftOut(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3)
		c.put("1", "Rep", "s", "old")
		c.slow(600*time.Millisecond, 1, 3)
		if waited := c.logins("1", 100, 10*time.Second); waited > 300*time.Millisecond {
			t.Errorf("logins waited for %v", waited)
		}
		c.put("1", "Rep", "s", "new")
		c.expect("2", "Rep", "s", "new")
		if v, _, err := c.in("3", "Rep").Get(c.T.Context(), "s"); !errors.Is(err, cache.ErrLoading) {
			t.Errorf("the slow node answers %q, %v", v, err)
		}
		began := time.Now()
		c.expect("1", "Rep", "unknown", "")
		if took := time.Since(began); took != 0 {
			t.Errorf("a miss took %v", took)
		}
		for name, sick := range map[string]bool{"1": false, "2": false, "3": true} {
			if err := c.nodes[name].Ready(); (err != nil) != sick {
				t.Errorf("Ready on node %s = %v, want an error only on node 3", name, err)
			}
		}
		for _, name := range []string{"1", "3"} {
			if why := c.blamed(name); !strings.HasPrefix(why, "h3/s3.LTCP is too slow") || strings.Contains(why, "h2") {
				t.Errorf("the mesh of %s: %q", name, why)
			}
		}
		c.slow(0, 1, 3)
		c.within(3*time.Second, 3)
		c.put("1", "Rep", "s", "newest")
		c.expect("3", "Rep", "s", "newest")
	})
}

// Writes stop waiting for a peer that responds only briefly each second, instead of being delayed again every second.
func TestStutteringPeerStaysOut(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(2)
		go func() {
			for range 20 {
				c.Net.Partition(hostAddr(1), hostAddr(2))
				time.Sleep(850 * time.Millisecond)
				c.Net.HealAll()
				time.Sleep(150 * time.Millisecond)
			}
		}()
		if waited := c.logins("1", 100, 20*time.Second); waited > time.Second {
			t.Errorf("logins waited for %v", waited)
		}
		c.within(5*time.Second, 2)
	})
}

// To a host with a faulty network, healthy peers look slow. That host must block its own clients, not
// theirs.
func TestFaultyWriterBlocksNoPeer(t *testing.T) {
	lasting := lab.Count(17*time.Second, time.Minute) // long enough for three consecutive link timeouts
	faults := map[string]func(c *services, healthy int){
		"slow out": func(c *services, healthy int) { c.slow(2*time.Second, 1, healthy) },
		"slow in":  func(c *services, healthy int) { c.slow(2*time.Second, healthy, 1) },
		"hole out": func(c *services, healthy int) { c.Net.DropLarge(hostAddr(1), hostAddr(healthy), 4000) },
		"hole in":  func(c *services, healthy int) { c.Net.DropLarge(hostAddr(healthy), hostAddr(1), 4000) },
		"cut off":  func(c *services, healthy int) { c.Net.Partition(hostAddr(healthy), hostAddr(1)) },
	}
	for name, fault := range faults {
		for _, region := range []string{"Rep", "Pages"} {
			if name == "cut off" && region == "Pages" {
				continue // without session writes, the host has no reason to block clients
			}
			t.Run(name+" "+region, func(t *testing.T) {
				inBubble(t, func(c *services) {
					c.linkedNodes(3, "jcs.region.Pages=LTCP")
					fault(c, 2)
					fault(c, 3)
					sick, end := c.in("1", region), time.Now().Add(lasting)
					done := make(chan struct{})
					go func() {
						defer close(done)
						for i := 0; time.Now().Before(end); i++ {
							sick.Put(c.T.Context(), fmt.Sprint("sick", i), strings.Repeat("v", 5000))
							time.Sleep(50 * time.Millisecond)
						}
					}()
					// Allow for one write that times out, plus a second to detect that both nodes consider each other
					// slow.
					if waited := c.logins("2", 5000, lasting); waited > 2*time.Second {
						t.Errorf("logins waited for %v", waited)
					}
					<-done
					// Node 2 may block briefly, until one of its own writes is late. The login check above bounds that
					// time.
					if c.logged("3", "blocking clients") {
						t.Error("an idle node has held its clients back")
					}
					if !c.logged("1", "blocking clients") {
						t.Error("the faulty node did not block its clients")
					}
				})
			})
		}
	}
}

// If the link between two hosts is too slow, exactly one keeps serving.
func TestOneOfTwoKeepsServing(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(2)
		c.slow(400*time.Millisecond, 1, 2)
		c.slow(400*time.Millisecond, 2, 1)
		second := c.in("2", "Rep")
		go second.Put(c.T.Context(), "k", "v")
		c.put("1", "Rep", "k", "v")
		time.Sleep(2 * time.Second)
		if waited := c.logins("1", 100, 5*time.Second); waited != 0 {
			t.Errorf("logins waited for %v", waited)
		}
		if c.nodes["2"].Ready() == nil {
			t.Error("both are ready")
		}
		c.slow(0, 1, 2)
		c.slow(0, 2, 1)
		c.within(3*time.Second, 2)
		c.ready()
	})
}

func TestNewHostBehindBlackHole(t *testing.T) {
	for _, line := range []string{linkedRegion, attribute("Rep", "Acks=0")} {
		inBubble(t, func(c *services) {
			c.sessionNodes(2, line)
			c.fill("1", "Rep", 500)
			time.Sleep(time.Second)
			for _, from := range []int{1, 2} {
				c.Net.DropLarge(hostAddr(from), hostAddr(3), 4000)
			}
			c.own(3, line)
			// The network drops these large sessions, so node 1's link keeps breaking even while node 2 provides
			// the full sync.
			if waited := c.logins("1", 5000, 40*time.Second); waited != 0 {
				t.Errorf("logins waited for %v", waited)
			}
			for range 20 {
				time.Sleep(500 * time.Millisecond)
				if c.nodes["3"].Ready() == nil || c.nodes["1"].Mesh().Complete {
					t.Fatalf("ready: %v; mesh: %q", c.nodes["3"].Ready(), c.blamed("1"))
				}
			}
			c.stop("2") // neither a stop nor a start waits for the faulty host
			began := time.Now()
			c.own(2, line)
			c.expect("2", "Rep", "login0", strings.Repeat("v", 5000))
			if took := time.Since(began); took > 2*time.Second {
				t.Errorf("a restarted node served after %v", took)
			}
			for _, from := range []int{1, 2} {
				c.Net.DropLarge(hostAddr(from), hostAddr(3), 0)
			}
			c.within(10*time.Second, 3)
			c.ready()
		})
	}
}

// After a process pause, a node applies the changes that it missed before it answers a read.
func TestPausedNodeCatchesUpFirst(t *testing.T) {
	inBubble(t, func(c *services) {
		var jump atomic.Int64
		c.own(1, linkedRegion)
		c.now = func(string) func() time.Time {
			return func() time.Time { return time.Now().Add(time.Duration(jump.Load())) }
		}
		c.own(2, linkedRegion)
		c.ready()
		c.put("1", "Rep", "s", "old")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.put("1", "Rep", "s", "new")
		jump.Store(int64(400 * time.Millisecond)) // to the process, a pause looks like a clock jump
		time.AfterFunc(150*time.Millisecond, c.Net.HealAll)
		c.expect("2", "Rep", "s", "new")
	})
}

// Small acknowledged writes do not queue behind a large value in any region, or behind a burst of writes in another
// region.
func TestSessionsOvertakeBulk(t *testing.T) {
	large := strings.Repeat("x", 6<<20)
	loads := map[string]func(c *services){
		"a large value":   func(c *services) { c.put("1", "Pages", "k0", large) },
		"a burst":         func(c *services) { c.fill("1", "Pages", 6000) },
		"a large session": func(c *services) { c.put("1", "Rep", "k0", large) },
	}
	for name, load := range loads {
		for _, acks := range []string{"1", "linked"} {
			t.Run(name+" "+acks, func(t *testing.T) {
				inBubble(t, func(c *services) {
					c.sessionNodes(2, attribute("Rep", "Acks="+acks), "jcs.region.Pages=LTCP", attribute("Pages", "MaxObjects=100000"))
					c.ready()
					c.rate(40*mbit, 1, 2)
					done := make(chan struct{})
					go func() { load(c); close(done) }()
					for i := range 20 {
						time.Sleep(10 * time.Millisecond)
						began := time.Now()
						c.put("1", "Rep", "s", fmt.Sprint(i))
						if took := time.Since(began); took > 150*time.Millisecond {
							t.Errorf("write %d took %v", i, took)
						}
						c.expect("2", "Rep", "s", fmt.Sprint(i))
					}
					<-done
					if err := c.nodes["1"].Barrier(c.T.Context()); err != nil {
						t.Fatal(err)
					}
					for _, region := range []string{"Rep", "Pages"} {
						a, b := c.region("1", region), c.region("2", region)
						if a.Digest != b.Digest || b.Stats.SyncIn != 0 || b.Stats.Stale != 0 {
							t.Errorf("%s: digests %s and %s, %d elements by sync, %d twice", region, a.Digest, b.Digest, b.Stats.SyncIn, b.Stats.Stale)
						}
					}
					if c.logged("1", "is too slow") {
						t.Error("the peer was left out")
					}
				})
			})
		}
	}
}

func TestThirdHostRelays(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3)
		c.put("1", "Rep", "s", "anna")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.remove("1", "Rep", "s")
		c.until(8*time.Second, "the log-out of the first moment has arrived", func() bool { return !c.here("2", "s") })
		c.put("2", "Rep", "s", "bob")
		c.until(2*time.Second, "a later write has arrived", func() bool { return c.here("1", "s") })
		c.Net.HealAll()
	})
}

func TestErrorNamesTheLatePeer(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, attribute("Rep", "Acks=all"))
		c.ready()
		c.slow(time.Second, 1, 3)
		err := c.in("1", "Rep").Put(c.T.Context(), "k", "v")
		if !errors.Is(err, cache.ErrNotReplicated) || !strings.Contains(err.Error(), "h3/s3") || strings.Contains(err.Error(), "h2") {
			t.Errorf("error = %v, want ErrNotReplicated mentioning h3/s3 but not h2", err)
		}
	})
}

// Take succeeds although one of three members is slow, whichever member that is.
func TestTakeWithASlowPeer(t *testing.T) {
	for slow := 1; slow <= 3; slow++ {
		inBubble(t, func(c *services) {
			c.linkedNodes(3)
			taker, other := slow%3+1, (slow+1)%3+1
			c.slow(time.Second, taker, slow)
			c.put(fmt.Sprint(taker), "Rep", "s", "anna")
			if v, ok, err := c.in(fmt.Sprint(taker), "Rep").Take(c.T.Context(), "s"); v != "anna" || !ok || err != nil {
				t.Errorf("%d is slow: %q, %v, %v", slow, v, ok, err)
			}
			c.expect(fmt.Sprint(other), "Rep", "s", "")
		})
	}
}

// If a link is too congested to tell a peer that it is out of sync, the link is replaced. This bounds
// how long the peer serves stale data.
func TestOldCopyIsServedForABoundedTime(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(2, "jcs.region.Pages=LTCP")
		c.Net.SetRate(hostAddr(1), hostAddr(2), 10_000)
		c.fill("1", "Pages", 500)
		time.Sleep(time.Millisecond) // the socket is full now
		c.put("1", "Rep", "s", "new")
		c.until(6*time.Second, "the link is given up", func() bool { return c.logged("1", "has not responded for 5s") })
		c.Net.SetRate(hostAddr(1), hostAddr(2), 0)
		c.until(time.Minute, "the peer blocks its clients", func() bool { return c.logged("2", "blocking clients") })
	})
}

// A host with a faulty network blocks its own clients, even if one peer acknowledged its last write in
// time.
func TestIdlePeerDoesNotVouchForASickHost(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3)
		c.slow(400*time.Millisecond, 2, 1)
		c.put("1", "Rep", "s", "anna")
		c.slow(400*time.Millisecond, 3, 1)
		time.Sleep(2 * time.Second)
		for name, sick := range map[string]bool{"1": true, "2": false, "3": false} {
			if err := c.nodes[name].Ready(); (err != nil) != sick {
				t.Errorf("Ready on node %s = %v, want an error only on node 1", name, err)
			}
		}
	})
}

// A host with flapping links must not make a healthy peer unready, although the peer misses its
// changes at every reconnect.
func TestFlappingHostStopsNoOther(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3)
		sick := c.in("1", "Rep")
		for i := range 12 {
			c.Net.Partition(hostAddr(1), hostAddr(2))
			c.Net.Cut(hostAddr(1), hostAddr(2))
			c.Net.Cut(hostAddr(1), hostAddr(3))
			time.Sleep(400 * time.Millisecond)
			go sick.Put(c.T.Context(), "s", fmt.Sprint(i))
			time.Sleep(10 * time.Millisecond)
			c.Net.HealAll()
			time.Sleep(time.Second)
			if err := c.nodes["2"].Ready(); err != nil {
				t.Fatalf("after %d breaks: %v", i+1, err)
			}
		}
	})
}

// A healthy host stays ready when its acknowledgements queue behind a large value on a peer's slow
// link.
func TestNarrowPeerDoesNotStopTheSender(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3, "jcs.region.Pages=LTCP")
		c.rate(50_000, 3, 1, 2)
		c.put("1", "Pages", "k", strings.Repeat("v", 400_000))
		time.Sleep(100 * time.Millisecond)
		c.put("3", "Rep", "s", "anna")
		time.Sleep(1500 * time.Millisecond)
		if err := c.nodes["1"].Ready(); err != nil {
			t.Error(err)
		}
	})
}

// A host that knows it is out of sync stays unready while it tries to reconnect.
func TestStaleHostIsUnreadyWhileReconnecting(t *testing.T) {
	inBubble(t, func(c *services) {
		c.linkedNodes(3)
		c.slow(600*time.Millisecond, 1, 3)
		c.slow(600*time.Millisecond, 2, 3)
		c.put("1", "Rep", "s", "anna")
		time.Sleep(2 * time.Second)
		for _, healthy := range []int{1, 2} {
			c.Net.Cut(hostAddr(healthy), hostAddr(3))
			c.Net.Partition(hostAddr(healthy), hostAddr(3))
		}
		time.Sleep(4 * time.Second)
		if c.nodes["3"].Ready() == nil {
			t.Error("the out-of-sync node is ready while reconnecting")
		}
		c.until(2*time.Second, "ready, as in any partition", func() bool { return c.nodes["3"].Ready() == nil })
	})
}
