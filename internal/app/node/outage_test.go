// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// attribute returns a ccf line that sets a cache attribute of a region.
func attribute(region, line string) string {
	return "jcs.region." + region + ".cacheattributes." + line
}

// pair starts two nodes, gives node 1 the key k in Inv, Loc and Rep, and partitions the nodes until
// both detect it.
func pair(c *services, more ...string) {
	c.T.Helper()
	for i := 1; i <= 2; i++ {
		c.own(i, more...)
	}
	c.within(time.Second, 2)
	c.local("1", "Inv", "k", "old")
	c.local("1", "Loc", "k", "old")
	c.put("2", "Rep", "k", "old")
	time.Sleep(10 * time.Millisecond)
	c.Net.Partition(hostAddr(1), hostAddr(2))
	c.until(6*time.Second, "the link failure is detected", func() bool { return !c.nodes["1"].Mesh().Complete && !c.nodes["2"].Mesh().Complete })
}

func (c *services) heal() {
	c.T.Helper()
	c.Net.HealAll()
	c.within(5*time.Second, 2)
}

// settle is the time allowed for missed changes to arrive. It covers two attempts, because one connection is dropped
// if both nodes dial at once.
const settle = 2 * time.Second

// While a link is down, a region with WhenLinkDown=serve or StaleMax serves from memory for StaleMax, and then bypasses it.
// Memory is used again after the missed changes arrive.
func TestServe(t *testing.T) {
	for _, set := range []string{"", "StaleMax=3s"} {
		inBubble(t, func(c *services) {
			stale := 10 * time.Second
			if set != "" {
				stale = 3 * time.Second
				pair(c, attribute("Inv", set))
			} else {
				pair(c, attribute("Inv", "WhenLinkDown=serve"))
			}
			c.local("1", "Inv", "fresh", "v")
			time.Sleep(stale - 10*time.Millisecond) // just before StaleMax, allowing for the 5 ms polling interval
			c.expect("1", "Inv", "k", "old")
			time.Sleep(10 * time.Millisecond)
			before := c.region("1", "Inv").Stats
			c.expect("1", "Inv", "k", "")
			if v, ok, err := c.in("1", "Inv").Get(c.T.Context(), "k"); ok || err != nil {
				t.Errorf("Get after StaleMax = %q, %v, want a miss", v, err)
			}
			d := &database{}
			c.load("1", "Inv", "k", d, "0")
			c.load("1", "Inv", "k", d, "0")
			if after := c.region("1", "Inv").Stats; d.loads.Load() != 2 || after.Fills != before.Fills || after.Hits != before.Hits || after.Bypassed <= before.Bypassed {
				t.Errorf("%d loads, %+v, want 2 loads that bypass memory", d.loads.Load(), after)
			}
			// Replicated and local regions keep serving.
			c.expect("1", "Rep", "k", "old")
			c.expect("1", "Loc", "k", "old")
			c.remove("2", "Inv", "k")
			c.heal()
			time.Sleep(settle)
			c.expect("1", "Inv", "k", "")
			c.expect("1", "Inv", "fresh", "v")
			if st := c.region("1", "Inv").Stats; st.GapDrops != 0 {
				t.Errorf("stats = %+v, want no GapDrops", st)
			}
		})
	}
}

// With WhenLinkDown=bypass, memory is bypassed as soon as a link failure is detected.
func TestBypass(t *testing.T) {
	inBubble(t, func(c *services) {
		pair(c, attribute("Inv", "WhenLinkDown=bypass"))
		c.expect("1", "Inv", "k", "")
		if st := c.region("1", "Inv").Stats; st.Bypassed != 1 || st.Misses != 0 {
			t.Errorf("stats = %+v, want 1 bypass and no miss", st)
		}
		d := &database{}
		for range 2 {
			c.load("1", "Inv", "k", d, "0")
			c.load("1", "Inv", "other", d, "0")
		}
		if n := d.loads.Load(); n != 4 {
			t.Errorf("%d loads, want 4", n)
		}
		c.remove("2", "Inv", "k")
		c.Net.SetDelay(hostAddr(2), hostAddr(1), 50*time.Millisecond)
		c.heal()
		c.expect("1", "Inv", "k", "") // still bypassed while the removal is in flight
		time.Sleep(settle)
		c.expect("1", "Inv", "k", "")
		c.load("1", "Inv", "other", d, "0")
		c.load("1", "Inv", "other", d, "0")
		if n := d.loads.Load(); n != 5 {
			t.Errorf("%d loads, want 5", n)
		}
	})
}

// After a process pause longer than the staleness bound, an invalidated region bypasses memory until
// the node has rechecked its links.
func TestStoppedProcess(t *testing.T) {
	inBubble(t, func(c *services) {
		var stopped atomic.Int64
		c.now = func(string) func() time.Time {
			return func() time.Time { return time.Now().Add(time.Duration(stopped.Load())) }
		}
		c.own(1, attribute("Inv", "WhenLinkDown=serve"))
		c.local("1", "Inv", "k", "v")
		c.local("1", "Loc", "k", "v")
		time.Sleep(5*time.Second + 100*time.Millisecond) // avoid coinciding with housekeeping
		c.expect("1", "Inv", "k", "v")
		stopped.Store(int64(14 * time.Second))
		c.expect("1", "Inv", "k", "v")
		stopped.Store(int64(17 * time.Second))
		c.expect("1", "Inv", "k", "")
		c.expect("1", "Loc", "k", "v")
		time.Sleep(time.Second)
		c.expect("1", "Inv", "k", "")
		time.Sleep(2 * time.Second)
		c.expect("1", "Inv", "k", "v")
	})
}

// With WhenLinkDown=drop, a link failure empties the region. Values loaded afterwards are served until
// StaleMax has passed.
func TestDrop(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 2; i++ {
			c.own(i, attribute("Inv", "WhenLinkDown=drop"))
		}
		c.within(time.Second, 2)
		c.local("1", "Inv", "k", "old")
		d := &database{slow: 8 * time.Second}
		loaded := make(chan struct{})
		go func() { defer close(loaded); c.load("1", "Inv", "from before", d, "0") }()
		synctest.Wait()
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.until(6*time.Second, "the link failure is detected", func() bool { return !c.nodes["1"].Mesh().Complete })
		c.until(time.Second, "emptied though nobody reads", func() bool { return c.region("1", "Inv").Elements == 0 })
		<-loaded
		c.expect("1", "Inv", "k", "")
		d.slow = 0
		for range 2 {
			c.load("1", "Inv", "from before", d, "0")
		}
		if st := c.region("1", "Inv").Stats; d.loads.Load() != 2 || st.RejectedFills != 1 || st.Fills != 1 || st.GapDrops != 1 {
			t.Errorf("%d loads, %+v, want 2 loads, 1 fill, 1 rejected fill and 1 drop", d.loads.Load(), st)
		}
		time.Sleep(10 * time.Second)
		c.expect("1", "Inv", "from before", "")
		c.heal()
		time.Sleep(settle)
		c.expect("1", "Inv", "from before", "0")
		// Even a read immediately after the link failure finds the region empty.
		c.local("1", "Inv", "k", "old")
		c.die("2")
		synctest.Wait()
		if c.nodes["1"].Mesh().Complete {
			t.Fatal("the mesh is still complete after the peer crashed")
		}
		c.expect("1", "Inv", "k", "")
	})
}

// A peer's clean shutdown is not an outage. A crash is an outage until MemberTimeout expires.
func TestGoodbyeIsNoOutage(t *testing.T) {
	for _, when := range []string{"bypass", "drop"} {
		inBubble(t, func(c *services) {
			for i := 1; i <= 3; i++ {
				c.own(i, attribute("Inv", "WhenLinkDown="+when), "MemberTimeout=30s", "Receive=true")
			}
			c.within(time.Second, 3)
			c.local("1", "Inv", "k", "v")
			c.stop("2")
			time.Sleep(2 * time.Second)
			c.expect("1", "Inv", "k", "v")
			c.die("3")
			synctest.Wait()
			c.expect("1", "Inv", "k", "")
			time.Sleep(time.Minute)
			c.local("1", "Inv", "new", "v")
			c.expect("1", "Inv", "k", "") // the crashed peer may have removed the key
			c.expect("1", "Inv", "new", "v")
			if st := c.region("1", "Inv"); st.Stats.Bypassed > 1 {
				t.Errorf("region = %+v, want at most 1 bypass", st)
			}
		})
	}
}

// A node with Receive=false cannot miss invalidations, so it keeps serving when a peer crashes.
func TestNoOutageWithoutReceive(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, "Receive=false", attribute("Inv", "WhenLinkDown=bypass"))
		c.own(2)
		c.within(3*time.Second, 2)
		c.local("1", "Inv", "k", "v")
		c.die("2")
		synctest.Wait()
		c.expect("1", "Inv", "k", "v")
	})
}

// A node that is bypassing its memory does not return possibly stale values to peers.
func TestBypassAnswersNoPeer(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i, "AllowGet=true", "PutOnlyMode=false", attribute("Inv", "WhenLinkDown=bypass"))
		}
		c.within(time.Second, 3)
		c.local("1", "Inv", "k", "old")
		c.local("3", "Inv", "k3", "v")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.until(6*time.Second, "the link failure is detected", func() bool { return !c.nodes["1"].Mesh().Complete })
		c.remove("2", "Inv", "k")
		c.expect("3", "Inv", "k", "")
		c.expect("1", "Inv", "k3", "") // the node does not query its peers either
		c.expect("3", "Inv", "k3", "v")
	})
}
