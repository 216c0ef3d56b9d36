// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// sessionRegion makes Rep a session region, whose writes need an acknowledgement.
var sessionRegion = attribute("Rep", "Acks=1")

// unseen kills node 1 partway through replicating two writes of k in Rep: node 2 has neither, node 3
// has "old", and node 4 has applied second. It returns when the crash is detected. Network delays keep
// the survivors from syncing immediately.
func unseen(c *services, second cache.Command, lines ...string) {
	c.T.Helper()
	for i := 1; i <= 4; i++ {
		c.own(i, lines...)
	}
	c.within(time.Second, 4)
	c.slow(900*time.Millisecond, 1, 2)
	c.put("1", "Rep", "k", "old")
	time.Sleep(10 * time.Millisecond)
	c.slow(900*time.Millisecond, 1, 3)
	second.Region = "Rep"
	do(c, "1", second)
	time.Sleep(10 * time.Millisecond)
	c.slow(0, 1, 2, 3)
	c.slow(far, 2, 3, 4)
	c.slow(far, 3, 2, 4)
	c.slow(far, 4, 2, 3)
	c.kill("1")
	c.until(time.Second, "the crash is detected", func() bool { return len(c.nodes["2"].Status().Endpoints[0].Links) == 2 })
}

// far is the one-way network delay between the surviving nodes after node 1 has crashed.
const far = 50 * time.Millisecond

// newer is a put that overwrites k with "new".
var newer = cache.Command{Op: cache.Put, Key: "k", Value: cache.Value{Bytes: "new"}}

// Even with AllowGet=false, a miss in a region with Acks queries all peers and returns the newest value. Other
// regions query no peer.
func TestMissAsksPeers(t *testing.T) {
	const trip = far + 60*time.Millisecond
	inBubble(t, func(c *services) {
		unseen(c, newer, sessionRegion, "AllowGet=false")
		c.slow(trip-far, 4, 2) // so that node 3's outdated reply arrives first
		began := time.Now()
		c.expect("2", "Rep", "k", "new")
		if took := time.Since(began); took != trip {
			c.T.Errorf("found after %v", took)
		}
		began = time.Now()
		c.expect("2", "Rep", "k", "new")
		if took := time.Since(began); took != 0 {
			c.T.Errorf("found again after %v: it was not kept", took)
		}
		var all sync.WaitGroup
		asked := c.region("3", "Rep").Stats.Misses
		for range 100 {
			all.Go(func() { c.expect("2", "Rep", "none", "") })
		}
		all.Wait()
		if took := time.Since(began); took != trip {
			c.T.Errorf("a miss everywhere took %v", took)
		}
		if n := c.region("3", "Rep").Stats.Misses - asked; n != 1 {
			c.T.Errorf("100 misses of one key at once asked %d times", n)
		}
	})
	inBubble(t, func(c *services) {
		unseen(c, newer, "AllowGet=false")
		c.expect("2", "Rep", "k", "")
	})
}

// A value from one peer is not returned if it expires while the node waits for the other peers.
func TestMissWaitsPastTTL(t *testing.T) {
	for _, life := range []time.Duration{4 * far, 2*far - 5*time.Millisecond} {
		inBubble(t, func(c *services) {
			a := cache.DefaultAttributes
			a.Eternal, a.MaxLife = false, life
			second := newer
			second.Attr = &a
			unseen(c, second, sessionRegion)
			c.expect("2", "Rep", "k", map[bool]string{true: "new"}[life > 3*far])
		})
	}
}

// After a miss, one peer's tombstone beats another peer's older value. With a local tombstone, no peer
// is queried.
func TestMissHearsOfRemovals(t *testing.T) {
	for _, what := range []cache.Command{{Op: cache.Remove, Key: "k"}, {Op: cache.RemoveAll}} {
		inBubble(t, func(c *services) {
			unseen(c, what, sessionRegion)
			c.expect("3", "Rep", "k", "old") // node 3 has not received the removal
			c.expect("2", "Rep", "k", "")
			c.expect("3", "Rep", "k", "old")
		})
	}
	inBubble(t, func(c *services) {
		c.own(1, sessionRegion)
		c.own(2, sessionRegion)
		c.within(time.Second, 2)
		c.put("1", "Rep", "k", "v")
		c.remove("1", "Rep", "k")
		time.Sleep(100 * time.Millisecond) // too short for the tombstone to be purged
		c.slow(10*time.Millisecond, 1, 2)
		began := time.Now()
		c.expect("2", "Rep", "k", "")
		if took := time.Since(began); took != 0 {
			c.T.Errorf("Get with a local tombstone took %v, want 0", took)
		}
	})
}

// Local-only values are not returned to peers.
func TestMissIgnoresLocalOnlyValues(t *testing.T) {
	inBubble(t, func(c *services) {
		unseen(c, newer, sessionRegion)
		c.local("4", "Rep", "k", "aside")
		c.local("3", "Rep", "other", "aside")
		c.expect("2", "Rep", "k", "old")
		c.expect("2", "Rep", "other", "")
	})
}
