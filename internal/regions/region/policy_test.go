// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// play runs a script of puts (+a) and gets (?a), step milliseconds apart, and returns the evicted
// keys in order.
func (g *rig) play(script string, step int64) string {
	g.t.Helper()
	g.disk.take()
	for _, w := range strings.Fields(script) {
		if w[0] == '+' {
			g.put(w[1:], "v")
		} else {
			g.sees(w[1:], true)
		}
		g.now += step
	}
	var out []string
	for _, c := range g.disk.changes {
		if c.Op == cache.Put {
			out = append(out, c.Element.Key)
		}
	}
	g.disk.take()
	return strings.Join(out, "")
}

// Each policy evicts in the same order as the corresponding JCS memory cache. The region holds
// three elements.
func TestPolicies(t *testing.T) {
	for _, c := range []struct{ policies, script, evicted string }{
		{"fifo", "+a +b +c ?a ?b +d +e +f", "abc"},
		{"fifo", "+a +b +c +a +d +e +f", "bca"}, // a second put moves the key to the back of the queue
		{"lru lhmlru soft nonsense", "+a +b +c ?a ?b +d +e +f", "cab"},
		{"lru lhmlru soft", "+a +b +c +a +d +e +f", "bca"},
		{"lru lhmlru soft", "+a +b +c ?a ?c ?a +d ?b", "?"}, // "?" selects the special case below
		{"mru", "+a +b +c ?a ?b +d +e +f", "bac"},           // the last one read first, then the oldest put
		{"mru", "+a +b +c ?a +a +d +e +f", "bca"},           // a put cancels the effect of the earlier read
		{"mru", "+a +b +c ?c ?a ?c +d +e +f", "cab"},
	} {
		for _, policy := range strings.Fields(c.policies) {
			for _, step := range []int64{0, 1, 1000} {
				g := open(t, Local, Settings{MaxObjects: 3, Policy: policy})
				if c.evicted == "?" {
					if g.play("+a +b +c ?a ?c ?a +d", step) != "b" {
						t.Errorf("%s: the least recently used one stays", policy)
					}
					continue
				}
				if got := g.play(c.script, step); got != c.evicted {
					t.Errorf("%s, %d ms apart, %s: evicts %s, want %s", policy, step, c.script, got, c.evicted)
				}
				if st := g.Status(); st.Elements != 3 || st.Policy != policy || st.Stats.Evictions != uint64(len(c.evicted)) {
					t.Errorf("%s: status = %+v, want this policy, 3 elements and all evictions counted", policy, st)
				}
				g.mustAudit()
			}
		}
	}
}

// Across shards, the eviction order is exact for accesses at least a millisecond apart.
func TestPolicyOfManyShards(t *testing.T) {
	const n = 6144
	for policy, hot := range map[string]bool{"lru": true, "fifo": false} {
		g := open(t, Local, Settings{MaxObjects: n, Policy: policy})
		if g.mem.ShardOf(math.MaxUint64) != store.MaxShards-1 {
			t.Fatal("the region does not have MaxShards shards")
		}
		var script []string
		for i := range n {
			script = append(script, fmt.Sprintf("+%04x", i))
		}
		for i := range 100 {
			script = append(script, fmt.Sprintf("?%04x", i))
		}
		g.play(strings.Join(script, " "), 1)
		want := ""
		script = script[:0]
		for i := range 100 {
			script = append(script, fmt.Sprintf("+new%d", i))
			if hot {
				want += fmt.Sprintf("%04x", i+100)
			} else {
				want += fmt.Sprintf("%04x", i)
			}
		}
		if got := g.play(strings.Join(script, " "), 1); got != want {
			t.Errorf("%s evicts %s, want %s", policy, got, want)
		}
		g.mustAudit()
	}
}

// An element loaded with an old stamp counts as newly inserted for eviction.
func TestOldArrivalsStay(t *testing.T) {
	for _, policy := range []string{"lru", "fifo", "mru"} {
		g := open(t, Local, Settings{MaxObjects: 2, Policy: policy})
		g.play("+a +b", 1)
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromDisk, Key: "old", Value: text("v"), Stamp: at(-1e6, 1)})
		g.left("b old")
	}
}

// The default eviction policy keeps frequently read keys during a scan of keys that are read only
// once.
func TestScanResistance(t *testing.T) {
	lab.Sequential(t)
	hits := func(policy string) int {
		g := open(t, Local, Settings{MaxObjects: 200, Policy: policy})
		rng := rand.New(rand.NewPCG(1, 2))
		get := func(key string) bool {
			_, ok := g.Get(g.now, key)
			if !ok {
				g.put(key, "v")
			}
			g.now++
			return ok
		}
		n := 0
		for i := range 20_000 {
			if get(fmt.Sprintf("hot%d", rng.IntN(100))) && i > 10_000 {
				n++
			}
			get(fmt.Sprintf("scan%d", i))
			get(fmt.Sprintf("scan%d+", i))
		}
		g.mustAudit()
		return n
	}
	if tiny, lru := hits(""), hits("lru"); tiny < 9_500 || tiny <= lru {
		t.Errorf("of 10,000 reads of a hot set the default policy answers %d, LRU %d; want at least 9,500 and more than LRU", tiny, lru)
	}
}

func TestMaxObjects(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		for _, policy := range []string{"", "lru", "fifo", "mru"} {
			for _, n := range []int{-1, 0, 1, 2, 50} {
				g := open(t, m, Settings{MaxObjects: n, Policy: policy})
				for i := range 100 {
					g.put(fmt.Sprintf("%02d", i), "value")
					g.now++
				}
				want := min(n, 100)
				if n < 0 {
					want = 100
				}
				st := g.Status()
				if st.Elements != want || st.Bytes != int64(7*want) || st.MaxObjects != n {
					t.Errorf("%s %q with at most %d: status = %+v, want %d elements of 7 bytes", m, policy, n, st, want)
				}
				// Everything is in memory or was handed to the disk.
				if got := len(g.disk.changes); got != 100-want {
					t.Errorf("%s %q with at most %d: %d spooled, want %d", m, policy, n, got, 100-want)
				}
				g.mustAudit()
				g.put("last", "v")
				if n == 0 {
					g.see("last", "")
				} else if g.policy != "mru" && g.policy != "tinylfu" {
					g.see("last", "v")
				}
			}
		}
	}
}

// Tombstones never evict elements. They have their own limit, and the oldest are dropped first.
func TestBoundOfTombstones(t *testing.T) {
	for _, shards := range []int{1, store.MaxShards} {
		g := open(t, Replicate, Settings{MaxObjects: 10})
		g.reopen(shards, 20)
		for i := range 10 {
			g.put(fmt.Sprint("k", i), "v")
		}
		for i := range 100 {
			g.now++
			g.remove(fmt.Sprint(i)) // an absent key
		}
		if st := g.Status(); st.Tombstones != 20 || st.Elements != 10 || st.Stats.Evictions != 0 {
			t.Errorf("status = %+v, want 20 tombstones, 10 elements and no evictions", st)
		}
		if _, ok := g.shares()["80"]; !ok {
			t.Error("one of the 20 newest tombstones was dropped")
		}
		g.left("k0 k1 k2 k3 k4 k5 k6 k7 k8 k9")
		g.mustAudit()
	}
}

// Under a byte limit, an evicted version is accepted again once it fits, but an older version is
// not.
func TestBoundOfBytes(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1, MaxBytes: 10})
	g.arrives("a", "12345", at(2, 2))
	g.arrives("b", "1234567", at(3, 2))
	g.see("a", "")
	g.arrives("b", "1", at(4, 2))
	g.arrives("a", "12345", at(1, 2)) // older than the evicted version
	g.see("a", "")
	g.arrives("a", "12345", at(2, 2))
	g.see("a", "12345")
	g.mustAudit()
}

func TestMaxBytes(t *testing.T) {
	for _, m := range []Mode{Local, Replicate} {
		g := open(t, m, Settings{MaxObjects: -1, MaxBytes: 100})
		put := func(key string, size int) { g.now++; g.put(key, strings.Repeat("v", size)) }
		for i := range 20 {
			put(fmt.Sprintf("%02d", i), 18)
		}
		g.left("15 16 17 18 19")
		put("15", 38) // growing a value also causes eviction
		g.left("17 18 19 15")
		put("15", 1)
		put("x", 1)
		g.left("17 18 19 15 x")
		g.disk.take()
		put("x", 100) // too large to fit, so only x itself is evicted
		g.left("17 18 19 15")
		if len(g.disk.changes) != 1 || g.disk.changes[0].Element.Key != "x" {
			t.Errorf("spooled %s, want only x", g.disk.take())
		}
		if st := g.Status(); st.Bytes != 63 || m == Local && st.Policy != "lru" {
			t.Errorf("status = %+v, want 63 bytes, and the lru policy in local mode", st)
		}
		g.mustAudit()
	}
}

// Eviction skips the disk if the element has Spool=false, or if DiskUpdate already writes every
// put.
func TestSpool(t *testing.T) {
	g := open(t, Local, Settings{MaxObjects: 1, Policy: "lru"})
	no := cache.DefaultAttributes
	no.Spool = false
	g.do(cache.Command{Op: cache.Put, Key: "a", Value: text("1"), Attr: &no})
	g.put("b", "2")
	g.wantSent("", "", "put a=1, put b=2")
	g.put("c", "3")
	g.wantSent("", "put b=2", "put c=3")
	g.aux.bindings[0].DiskUpdate = true
	g.put("d", "4")
	g.wantSent("", "put d=4", "put d=4")
}

// TinyLFU adapts when the workload changes: its window grows when recency matters, and old
// frequencies decay.
func TestFrequencyAdapts(t *testing.T) {
	r, rnd := benchRegion(t, Local, Settings{MaxObjects: 200}), rand.New(rand.NewPCG(1, 2))
	for _, phase := range []struct {
		name    string
		key     func(i int) int
		percent int
	}{
		{"popular keys", func(int) int { return rnd.IntN(200) }, 99},
		{"a loop over others", func(i int) int { return 1000 + i%300 }, 55},
		{"recent keys", func(i int) int { return 10_000 + i/3 - rnd.IntN(100) }, 62},
	} {
		hits := 0
		for i := range 30_000 {
			key := fmt.Sprint(phase.key(i))
			if _, _, result := r.Read(0, key); result == store.Miss {
				r.Apply(base, cache.Command{Op: cache.Put, Key: key})
			} else if i >= 20_000 {
				hits++
			}
		}
		if err := auditTable(r.mem); hits/100 < phase.percent || err != nil {
			t.Errorf("%s: %d %% hits, want %d: %v", phase.name, hits/100, phase.percent, err)
		}
	}
}
