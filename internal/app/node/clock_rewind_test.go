// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"sync/atomic"
	"testing"
	"time"
)

// A host whose clock jumped ahead rejoins the mesh soon after the correction. Its writes and removals
// from that period are kept.
func TestClockAhead(t *testing.T) {
	for what, ahead := range map[string]time.Duration{"ten seconds": 10 * time.Second, "an hour": time.Hour} {
		for _, writes := range []bool{false, true} {
			t.Run(what, func(t *testing.T) {
				inBubble(t, func(c *services) {
					var off atomic.Int64
					c.now = func(name string) func() time.Time {
						if name != "1" {
							return time.Now
						}
						return func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
					}
					c.own(1)
					c.own(2)
					c.within(5*time.Second, 2)
					for _, key := range []string{"changed", "removed", "hidden", "kept"} {
						c.put("2", "Rep", key, "old")
					}
					time.Sleep(time.Second)
					off.Store(int64(ahead))
					time.Sleep(3 * time.Second)
					if writes {
						c.put("1", "Rep", "changed", "new")
						c.put("1", "Rep", "added", "new")
						c.remove("1", "Rep", "removed")
						c.remove("1", "Rep", "hidden")
						c.local("1", "Rep", "hidden", "loaded")
					}
					off.Store(0)
					time.Sleep(3 * time.Second)
					c.within(2*time.Second, 2)
					time.Sleep(time.Second)
					c.put("2", "Rep", "kept", "later")
					c.put("1", "Rep", "last", "new")
					time.Sleep(time.Second)
					for _, name := range []string{"1", "2"} {
						c.expect(name, "Rep", "kept", "later")
						c.expect(name, "Rep", "last", "new")
						if writes {
							c.expect(name, "Rep", "changed", "new")
							c.expect(name, "Rep", "added", "new")
							c.expect(name, "Rep", "removed", "")
						}
					}
					if writes { // no future timestamp may remain to beat a later write
						c.expect("2", "Rep", "hidden", "")
						c.put("2", "Rep", "changed", "newer")
						time.Sleep(time.Second)
						c.expect("1", "Rep", "changed", "newer")
					}
				})
			})
		}
	}
}

// A lone node whose clock is set back keeps its ID and its data.
func TestClockBehind(t *testing.T) {
	inBubble(t, func(c *services) {
		var off atomic.Int64
		c.now = func(string) func() time.Time {
			return func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		}
		c.own(1)
		c.put("1", "Rep", "k", "v")
		id := c.nodes["1"].Status().Endpoints[0].ID
		off.Store(-int64(time.Hour))
		time.Sleep(10 * time.Second)
		if now := c.nodes["1"].Status().Endpoints[0].ID; now != id {
			t.Error("the node's ID changed after its clock was set back")
		}
		c.expect("1", "Rep", "k", "v")
	})
}

// Hosts that share a time server can all jump ahead together and stay connected. After the clocks are corrected, no
// key is lost and no removed key returns.
func TestAllClocksAhead(t *testing.T) {
	inBubble(t, func(c *services) {
		var off atomic.Int64
		c.now = func(string) func() time.Time {
			return func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		}
		c.own(1)
		c.own(2)
		c.within(5*time.Second, 2)
		c.put("2", "Rep", "removed", "old")
		c.put("2", "Rep", "kept", "old")
		time.Sleep(1234 * time.Millisecond)
		off.Store(int64(time.Minute))
		time.Sleep(5 * time.Second)
		c.put("1", "Rep", "added", "new")
		time.Sleep(time.Second)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		c.remove("1", "Rep", "removed")
		off.Store(0)
		id := c.own(3).Status().Endpoints[0].ID // a new node, whose clock confirms the correction
		time.Sleep(15 * time.Second)
		c.Net.HealAll()
		c.within(15*time.Second, 3)
		time.Sleep(3 * time.Second)
		if c.nodes["3"].Status().Endpoints[0].ID != id {
			t.Error("the node with the right clock had to rejoin")
		}
		for _, name := range []string{"1", "2", "3"} {
			c.expect(name, "Rep", "removed", "")
			c.expect(name, "Rep", "kept", "old")
			c.expect(name, "Rep", "added", "new")
		}
	})
}
