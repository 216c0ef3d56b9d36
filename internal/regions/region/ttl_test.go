// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
)

// A cluster is a set of replicas whose changes are delivered in order, at times that the test
// chooses.
type cluster struct {
	t     rapid.TB
	nodes []*rig
	sent  map[[2]int][]cache.Change // undelivered changes, by sender and receiver
}

func openCluster(t rapid.TB, n int, s Settings) *cluster {
	c := &cluster{t: t, sent: map[[2]int][]cache.Change{}}
	for i := range n {
		g := open(t, Replicate, s)
		g.clock.Node = cache.NodeID(i + 1)
		c.nodes = append(c.nodes, g)
	}
	return c
}

func (c *cluster) pass(d time.Duration) {
	for _, g := range c.nodes {
		g.pass(d)
	}
}

// flush queues each node's new changes for all other nodes.
func (c *cluster) flush() {
	for i, g := range c.nodes {
		g.peers.mu.Lock()
		told := g.peers.changes
		g.peers.changes = nil
		g.peers.mu.Unlock()
		for j := range c.nodes {
			if j != i {
				c.sent[[2]int{i, j}] = append(c.sent[[2]int{i, j}], told...)
			}
		}
	}
}

// deliver hands over the first n changes that one node has sent another.
func (c *cluster) deliver(from, to, n int) {
	c.flush()
	way := [2]int{from, to}
	for ; n > 0 && len(c.sent[way]) > 0; n-- {
		ch := c.sent[way][0]
		c.sent[way] = c.sent[way][1:]
		e := ch.Element
		c.nodes[to].do(cache.Command{Op: ch.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Replaced: ch.Replaced, Accessed: e.Accessed})
	}
}

func (c *cluster) deliverAll() {
	for i := range c.nodes {
		for j := range c.nodes {
			if i != j {
				c.deliver(i, j, 1<<30)
			}
		}
	}
}

// lose discards all undelivered changes, which simulates a gap in the log.
func (c *cluster) lose() {
	c.flush()
	clear(c.sent)
}

// sync merges every node's shared entries into every other node, as a sync round does.
func (c *cluster) sync() {
	for range 2 {
		for i, g := range c.nodes {
			for j, to := range c.nodes {
				if i == j {
					continue
				}
				for _, e := range g.shares() {
					if e.State != cache.Forgotten && (e.State != cache.Live || !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, g.now)) {
						to.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
					}
				}
			}
		}
	}
}

func lasting(d time.Duration) *cache.Attributes {
	return &cache.Attributes{Lateral: true, Spool: true, MaxLife: d, MaxIdle: -1}
}

func (g *rig) expireIn(key string, d time.Duration) bool {
	g.t.Helper()
	return g.do(cache.Command{Op: cache.Expire, Key: key, Attr: lasting(d)}).Found
}

func (g *rig) lives(key string, want time.Duration) {
	g.t.Helper()
	e, ok := g.Get(g.now, key)
	if !ok || time.Duration(e.LifeBegan()-g.now)*time.Millisecond+e.Attr.MaxLife != want {
		g.t.Errorf("%s lives for %v from %d on (%v), want %v from now", key, e.Attr, e.LifeBegan()-g.now, ok, want)
	}
}

// A TTL change never restores the old value over a concurrent write or removal on another node,
// whether it arrives by the log or by a sync.
func TestTTLCarriesNoValue(t *testing.T) {
	for name, other := range map[string]struct {
		do   func(g *rig)
		want string
	}{
		"a removal": {func(g *rig) { g.remove("k") }, ""},
		"a write":   {func(g *rig) { g.put("k", "new") }, "new"},
	} {
		for _, lost := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				c := openCluster(t, 3, Settings{MaxObjects: -1})
				c.nodes[0].put("k", "old")
				c.deliverAll()
				c.pass(time.Second)
				other.do(c.nodes[0])
				c.pass(time.Second) // so that the TTL has the larger stamp
				if !c.nodes[1].expireIn("k", time.Hour) {
					t.Error("Expire missed the key on a node that has not seen the other change")
				}
				if lost {
					c.lose()
					c.sync()
				} else {
					c.deliverAll()
				}
				for _, g := range c.nodes {
					g.see("k", other.want)
					g.mustAudit()
				}
				if other.want == "" && c.nodes[1].expireIn("k", time.Hour) {
					t.Error("Expire found a removed key")
				}
			})
		}
	}
}

// The later of two TTL changes wins on all nodes, even if it is shorter. A write that keeps the TTL
// adopts a concurrent TTL change, while a write that sets a TTL does not.
func TestTTLsMerge(t *testing.T) {
	c := openCluster(t, 3, Settings{MaxObjects: -1})
	a, b := c.nodes[0], c.nodes[1]
	for _, key := range []string{"two", "keeps", "sets", "own"} {
		a.do(cache.Command{Op: cache.Put, Key: key, Value: text("1"), Attr: lasting(time.Hour)})
	}
	a.put("own", "1")
	c.deliverAll()
	c.pass(time.Second)
	a.expireIn("two", 2*time.Hour)
	a.expireIn("keeps", time.Minute)
	a.expireIn("sets", time.Minute)
	a.expireIn("own", time.Minute)
	c.pass(time.Second)
	b.expireIn("two", time.Minute)
	e, _ := b.Get(b.now, "keeps")
	b.do(cache.Command{Op: cache.Put, Key: "keeps", Value: text("2"), Attr: e.Attr.WithLife(&e)})
	b.do(cache.Command{Op: cache.Put, Key: "sets", Value: text("2"), Attr: lasting(time.Hour)})
	own := cache.DefaultAttributes
	own.LifeFrom = cache.OwnLife
	b.do(cache.Command{Op: cache.Put, Key: "own", Value: text("2"), Attr: &own})
	c.deliverAll()
	c.sync()
	for _, g := range c.nodes {
		g.lives("two", time.Minute)
		g.lives("keeps", time.Minute-time.Second)
		g.lives("sets", time.Hour)
		g.lives("own", time.Minute-time.Second)
		g.see("keeps", "2")
		g.see("own", "2")
		if g.digest.Load() != a.digest.Load() {
			t.Error("the digests differ")
		}
		g.mustAudit()
	}
}

// An element that expired after its TTL was shortened does not return from a member that missed the
// change. Its expiry does not remove a newer value either.
func TestShortenedTTLStaysExpired(t *testing.T) {
	c := openCluster(t, 2, Settings{MaxObjects: -1})
	a, b := c.nodes[0], c.nodes[1]
	a.put("k", "old")
	a.put("again", "old")
	c.deliverAll()
	c.pass(time.Second)
	b.put("again", "new")
	c.pass(time.Second)
	a.expireIn("k", time.Second)
	a.expireIn("again", time.Second)
	c.lose()
	c.pass(2 * time.Second)
	a.Shrink(a.now)
	a.see("again", "")
	c.sync()
	for _, g := range c.nodes {
		g.see("k", "")
		g.see("again", "new")
		g.mustAudit()
	}
}

// An element whose TTL is extended repeatedly can outlive the tombstone retention period.
func TestProlongedOutlivesRetention(t *testing.T) {
	alone := false
	g := open(t, Replicate, Settings{MaxObjects: -1, Retention: time.Hour, Peers: merge.Peers{Alone: func() bool { return alone }}})
	for _, alone = range []bool{true, false} {
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: text("v"), Attr: lasting(10 * time.Minute)})
		for range 30 {
			g.expireIn("k", 10*time.Minute)
			g.pass(5 * time.Minute)
			g.Shrink(g.now)
		}
		if _, ok := g.Get(g.now, "k"); !ok {
			t.Errorf("alone %v: found %v, want true", alone, ok)
		}
	}
	g.mustAudit()
}

// Of two writes in the same millisecond, the winner keeps its own TTL. Taking the longer TTL would
// keep a lock held for too long.
func TestTTLsOfOneInstant(t *testing.T) {
	c := openCluster(t, 2, Settings{MaxObjects: -1})
	lives := []time.Duration{time.Hour, time.Minute} // node 2 wins the tie and has the shorter TTL
	for i, g := range c.nodes {
		g.do(cache.Command{Op: cache.Put, Key: "lock", Value: text("v"), Attr: lasting(lives[i])})
	}
	c.deliverAll()
	for i, g := range c.nodes {
		if e, ok := g.Get(g.now, "lock"); !ok || e.Stamp.Node != 2 || e.Attr.MaxLife != time.Minute {
			t.Errorf("node %d has %+v of node %d, want node 2's write with a TTL of 1m", i, e.Attr, e.Stamp.Node)
		}
	}
}

// After any writes, TTL changes and removals, with delayed or lost delivery, a sync leaves all
// nodes with the same values and TTLs. The last write or removal of each key wins.
func TestTTLsConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := openCluster(t, 3, Settings{MaxObjects: -1})
		type write struct {
			s     cache.Stamp
			value string
		}
		last := map[string]write{}
		node := func() int { return rapid.IntRange(0, 2).Draw(t, "node") }
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				g, key := c.nodes[node()], rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key")
				cmd := cache.Command{Op: cache.Put, Key: key, Value: text(rapid.StringN(1, 3, 3).Draw(t, "value"))}
				switch e, ok := g.Get(g.now, key); rapid.IntRange(0, 3).Draw(t, "kind") {
				case 0:
					cmd.Attr = lasting(time.Duration(rapid.IntRange(60, 90).Draw(t, "life")) * time.Minute)
				case 1:
					if ok {
						cmd.Attr = e.Attr.WithLife(&e)
					}
				case 2:
					cmd.Op, cmd.Value = cache.Remove, cache.Value{}
				}
				if rep := g.do(cmd); last[key].s.Before(rep.Stamp) {
					last[key] = write{rep.Stamp, cmd.Value.Bytes}
				}
			},
			"lifetime": func(t *rapid.T) {
				c.nodes[node()].expireIn(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key"), time.Duration(rapid.IntRange(60, 90).Draw(t, "minutes"))*time.Minute)
			},
			"arrival": func(t *rapid.T) {
				if i, j := node(), node(); i != j {
					c.deliver(i, j, rapid.IntRange(1, 3).Draw(t, "changes"))
				}
			},
			"gap":  func(*rapid.T) { c.lose() },
			"time": func(t *rapid.T) { c.pass(time.Duration(rapid.IntRange(0, 2).Draw(t, "ms")) * time.Millisecond) },
		})
		c.deliverAll()
		c.sync()
		for i, g := range c.nodes {
			if err := g.audit(); err != nil {
				t.Fatal(err)
			}
			if g.digest.Load() != c.nodes[0].digest.Load() {
				t.Fatalf("node %d differs:%s\nfrom%s", i, show(g.shares()), show(c.nodes[0].shares()))
			}
			for key, w := range last {
				if e, _ := g.Get(g.now, key); e.Value.Bytes != w.value {
					t.Fatalf("node %d has %s=%q, written last was %q", i, key, e.Value.Bytes, w.value)
				}
			}
		}
	})
}
