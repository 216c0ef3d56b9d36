// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
)

// smallLimit is a memory limit that fits about 300 values of 4 kB.
const smallLimit = 2 << 20

var (
	fourKB    = strings.Repeat("v", 4000)
	forAnHour = &cache.Attributes{Lateral: true, MaxLife: time.Hour}
	forEver   = &cache.Attributes{Lateral: true, Eternal: true}
)

// limited starts a node with a memory limit and the replicated regions Pages, Carts and Logins. Logins
// is a session region (Acks=linked). Keys with a TTL may be evicted.
func (c *services) limited(n int, limit int64) {
	var lines []string
	for _, region := range []string{"Pages", "Carts", "Logins"} {
		lines = append(lines, "jcs.region."+region+"=LTCP", attribute(region, "Mode=replicate"), attribute(region, "MaxObjects=100000"))
	}
	cfg, name := c.configuration(append(lines, attribute("Logins", "Acks=linked"))...), fmt.Sprint(n)
	cfg.Directives = map[string]cache.Setting{"maxmemory-policy": {Value: "volatile-lru"}}
	c.open(name, onHost(n), lateral.Config{Service: "s" + name, Host: "h" + name, CCF: cfg, MaxMemory: limit})
}

func (c *services) store(name, region, key string, attr *cache.Attributes) error {
	put := cache.Command{Op: cache.Put, Region: region, Key: key, Value: cache.Value{Bytes: fourKB}, Attr: attr}
	_, err := c.nodes[name].Do(c.T.Context(), put)
	time.Sleep(2 * time.Millisecond) // give replication time to catch up
	return err
}

func (c *services) storeMany(name, region, prefix string, n int, attr *cache.Attributes) {
	c.T.Helper()
	for i := range n {
		if err := c.store(name, region, fmt.Sprint(prefix, i), attr); err != nil {
			c.T.Fatalf("Put of %s%d: %v", prefix, i, err)
		}
	}
}

// storeUntilFull writes keys without a TTL until the node is out of memory. It returns the number of keys stored, and
// the error.
func (c *services) storeUntilFull(name string) (n int, err error) {
	c.T.Helper()
	for ; n < 1000 && err == nil; n++ {
		err = c.store(name, "Pages", fmt.Sprint("job", n), forEver)
	}
	if !errors.Is(err, cache.ErrMemory) || !errors.Is(err, cache.ErrFull) {
		c.T.Fatalf("after %d keys: %v", n, err)
	}
	return n - 1, err
}

func (c *services) count(name, region, prefix string) int {
	return do(c, name, cache.Command{Op: cache.Keys, Region: region, Pattern: prefix + ".*"}).Count
}

func (c *services) expectEverywhere(region, prefix string, want int) {
	c.T.Helper()
	for name := range c.nodes {
		if got := c.count(name, region, prefix); got != want {
			c.T.Errorf("node %s has %d keys %s*, want %d", name, got, prefix, want)
		}
	}
}

// equalAndWithin reports whether all nodes are within their memory limits and have the same contents in Pages and
// Logins.
func (c *services) equalAndWithin() bool {
	for name, n := range c.nodes {
		if m := n.Memory(); m.Limit > 0 && m.Used() > m.DataLimit {
			return false
		}
		for _, region := range []string{"Pages", "Logins"} {
			if c.region(name, region).Digest != c.region("1", region).Digest {
				return false
			}
		}
	}
	return true
}

func TestFloodOfCacheEntries(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		c.storeMany("1", "Pages", "job", 40, forEver)
		c.storeMany("1", "Logins", "idle", 40, forAnHour)
		c.storeMany("1", "Pages", "hot", 10, forAnHour)
		c.storeMany("1", "Pages", "cold", 10, forAnHour)
		for round := range 30 {
			c.storeMany("1", "Pages", fmt.Sprint("page", round, ":"), 50, forAnHour)
			for i := range 10 {
				c.get("2", "Pages", fmt.Sprint("hot", i))
			}
			if got := c.count("1", "Pages", "hot"); got != 10 {
				c.T.Fatalf("round %d: %d hot keys are left on the node that does not read them", round, got)
			}
		}
		c.expectEverywhere("Pages", "job", 40)
		c.expectEverywhere("Logins", "idle", 40)
		c.expectEverywhere("Pages", "cold", 0)
		m := c.nodes["1"].Memory()
		c.until(time.Minute, "equal replicas", c.equalAndWithin)
		if m.Refusing || m.Evictions+c.nodes["2"].Memory().Evictions < 1000 || m.Data < m.Limit/2 {
			c.T.Errorf("memory = %+v, want no refusal, 1000 evictions in the cluster and half the limit in use", m)
		}
		if m.Regions[0].Region != "Pages" || m.Log > 2*m.LogLimit+(1<<20) {
			c.T.Errorf("memory = %+v, want Pages listed first and a bounded log", m)
		}
	})
}

// Keys read on either node before memory fills up survive a flood of new keys.
func TestReadsBeforeAFloodCount(t *testing.T) {
	for _, reader := range []string{"1", "2"} {
		inBubble(t, func(c *services) {
			c.limited(1, smallLimit)
			c.limited(2, smallLimit)
			c.within(2*time.Second, 2)
			c.storeMany("1", "Pages", "used", 10, forAnHour)
			time.Sleep(2 * time.Minute)
			for i := range 10 {
				c.expect(reader, "Pages", fmt.Sprint("used", i), fourKB)
			}
			c.storeMany("1", "Pages", "page", 600, forAnHour)
			c.expectEverywhere("Pages", "used", 10)
			if left := c.count("1", "Pages", "page"); left > 300 {
				c.T.Errorf("%d of the flood's keys are left", left)
			}
		})
	}
}

// A flood in one region evicts nothing from a small region, even if its keys are unread or the nodes
// are partitioned.
func TestFloodSparesASmallRegion(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		c.storeMany("1", "Carts", "cart", 20, forAnHour)
		c.storeMany("1", "Pages", "first", 400, forAnHour)
		c.expectEverywhere("Carts", "cart", 20)

		c.Net.Partition(hostAddr(1), hostAddr(2))
		time.Sleep(2 * time.Minute)
		c.storeMany("1", "Pages", "second", 400, forAnHour)
		c.expectEverywhere("Carts", "cart", 20)

		c.storeMany("1", "Carts", "more", 400, forAnHour)
		if carts, pages := c.count("1", "Carts", "cart"), c.count("1", "Pages", ""); carts > 10 || pages > 40 {
			c.T.Errorf("a large region has kept %d cold keys, and the other %d", carts, pages)
		}
	})
}

func TestIdleSessionsGoWhenNoCacheIsLeft(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.ready()
		c.storeMany("1", "Logins", "used", 1, forAnHour)
		c.storeMany("1", "Pages", "hot", 1, forAnHour)
		for round := range 20 {
			c.storeMany("1", "Logins", fmt.Sprint("idle", round, ":"), 50, forAnHour)
			c.expect("1", "Logins", "used0", fourKB)
			c.expect("1", "Pages", "hot0", fourKB)
		}
		if m := c.nodes["1"].Memory(); m.SessionEvictions < 600 || m.SessionEvictions != m.Evictions {
			c.T.Errorf("memory = %+v, want at least 600 evictions, all of sessions", m)
		}
	})
}

// The smallest memory limit applies to the whole cluster: peers apply evictions immediately, without a
// sync.
func TestSmallestLimitHolds(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, 0)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		c.storeMany("1", "Pages", "page", 600, forAnHour)
		if big, small := c.count("1", "Pages", ""), c.count("2", "Pages", ""); big != small || small > 310 {
			c.T.Errorf("the nodes have %d and %d keys, want equal counts of at most 310", big, small)
		}
		if !c.nodes["1"].Memory().Full {
			c.T.Error("the node without a limit does not say that the cluster is full")
		}
	})
}

func TestSmallerJoinerShrinksTheCluster(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, 4*smallLimit)
		c.ready()
		c.storeMany("1", "Pages", "job", 50, forEver)
		c.storeMany("1", "Logins", "login", 50, forAnHour)
		c.storeMany("1", "Pages", "page", 900, forAnHour)
		c.limited(2, smallLimit)
		c.ready()
		c.until(time.Minute, "equal replicas", c.equalAndWithin)
		c.expectEverywhere("Pages", "job", 50)
		c.expectEverywhere("Logins", "login", 50)
	})
}

func TestEvictionInAPartition(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		c.storeMany("1", "Pages", "kept", 3, forAnHour)
		c.storeMany("1", "Pages", "cold", 3, forAnHour)
		time.Sleep(time.Minute)
		c.storeMany("1", "Pages", "page", 200, forAnHour)
		time.Sleep(2 * time.Second)

		c.Net.Partition(hostAddr(1), hostAddr(2))
		time.Sleep(30 * time.Second)
		c.storeMany("1", "Pages", "more", 150, forAnHour)
		// Eviction samples keys at random, so it can miss an old key. Lower the limit until none is left.
		for limit := int64(smallLimit / 2); c.count("1", "Pages", "kept")+c.count("1", "Pages", "cold") > 0; limit -= smallLimit / 16 {
			if limit < smallLimit/4 {
				c.T.Fatal("node 1 still has some of its oldest keys at a quarter of its limit, want none")
			}
			c.nodes["1"].SetMaxMemory(limit)
		}
		c.nodes["1"].SetMaxMemory(smallLimit)
		c.expect("2", "Pages", "kept0", fourKB)
		c.storeMany("2", "Pages", "unused", 1, forAnHour)
		do(c, "2", cache.Command{Op: cache.Put, Region: "Pages", Key: "kept1", Value: cache.Value{Bytes: "new"}, Attr: forAnHour})
		do(c, "2", cache.Command{Op: cache.Expire, Region: "Pages", Key: "kept2", Attr: forEver})
		c.Net.HealAll()

		c.until(2*time.Minute, "equal replicas", c.equalAndWithin)
		c.expectEverywhere("Pages", "kept", 3)
		c.expectEverywhere("Pages", "cold", 0)
	})
}

func TestRefusalEndsWithARemoval(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		jobs, _ := c.storeUntilFull("1")
		if m := c.nodes["1"].Memory(); !m.Refusing || m.Refusals != 1 || m.Peer != "" {
			c.T.Errorf("memory = %+v, want 1 refusal caused by the local limit", m)
		}
		if err := c.in("2", "Pages").Put(c.T.Context(), "typed", "v"); !errors.Is(err, cache.ErrMemory) {
			c.T.Errorf("a typed put: %v", err)
		}
		c.expectEverywhere("Pages", "job", jobs)
		for i := range 3 {
			c.remove("1", "Pages", fmt.Sprint("job", i))
		}
		c.storeMany("1", "Pages", "again", 1, forEver)
	})
}

func TestFullPeerStopsWrites(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, 0)
		c.limited(2, smallLimit)
		c.within(2*time.Second, 2)
		jobs, err := c.storeUntilFull("1")
		if m := c.nodes["1"].Memory(); !strings.Contains(err.Error(), "h2/s2") || m.Peer != "h2/s2" || !m.Refusing {
			c.T.Errorf("Put = %v, memory %+v, want a refusal caused by h2/s2", err, m)
		}
		c.expectEverywhere("Pages", "job", jobs)
		c.nodes["2"].SetMaxMemory(2 * smallLimit)
		c.until(time.Second, "writes are accepted again", func() bool { return c.store("1", "Pages", "again", forEver) == nil })
	})
}

func TestJoinerTooSmallForPermanentKeys(t *testing.T) {
	t.Parallel()
	inBubble(t, func(c *services) {
		c.limited(1, 0)
		c.ready()
		c.storeMany("1", "Pages", "job", 1200, forEver)
		c.limited(2, smallLimit)
		time.Sleep(time.Minute)
		if m := c.nodes["2"].Memory(); m.Used() > m.DataLimit+(1<<20)+(64<<10) || c.nodes["2"].Ready() == nil {
			c.T.Fatalf("ready: %v; %+v", c.nodes["2"].Ready(), m)
		}
		if !c.logged("1", "too little memory for the cluster's keys") {
			c.T.Error("the reason is not logged")
		}
		c.nodes["2"].SetMaxMemory(8 * smallLimit)
		c.ready()
		c.expectEverywhere("Pages", "job", 1200)
	})
}

// A node that joins after a region has exceeded MaxObjects must evict in the same order as the existing node, so that
// both keep the new keys.
func TestOverflowReachesAJoiner(t *testing.T) {
	inBubble(t, func(c *services) {
		lines := []string{"jcs.region.Pages=LTCP", attribute("Pages", "Mode=replicate"), attribute("Pages", "MaxObjects=20")}
		c.own(1, lines...)
		c.ready()
		c.storeMany("1", "Pages", "forever", 30, forEver)
		c.own(2, lines...)
		c.ready()
		time.Sleep(3 * time.Second)
		c.storeMany("1", "Pages", "page", 5, forAnHour)
		c.expectEverywhere("Pages", "page", 5)
	})
}

func TestLimitOfTheCCF(t *testing.T) {
	inBubble(t, func(c *services) {
		n := c.startText("1", 1, plain+"\nlateral.MaxMemory=100M\n")
		if st := n.Status(); n.MaxMemory() != 100<<20 || st.Endpoints[0].Log.Limit != 4<<20 {
			c.T.Errorf("limit %d, of the log %d", n.MaxMemory(), st.Endpoints[0].Log.Limit)
		}
	})
}

func TestOverheadTakesThePlaceOfData(t *testing.T) {
	inBubble(t, func(c *services) {
		c.limited(1, smallLimit)
		c.ready()
		c.storeMany("1", "Pages", "page", 400, forAnHour)
		node.OfNode(c.nodes["1"]).SetMemoryOverhead(10 * smallLimit)
		c.storeMany("1", "Pages", "more", 1, forAnHour)
		if m := c.nodes["1"].Memory(); m.Overhead != m.DataLimit/2 || m.Data > m.DataLimit/2+(8<<10) || m.Data < m.DataLimit/3 {
			c.T.Errorf("memory = %+v, want overhead and data at about half the data limit each", m)
		}
	})
}
