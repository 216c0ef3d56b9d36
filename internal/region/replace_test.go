// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/cache"
)

// A region that may replace entries in place behaves as one that may not.
func TestReplaceAsPut(t *testing.T) {
	attrs := []*cache.Attributes{nil, {Lateral: true, MaxLife: 30 * time.Millisecond}, {Lateral: true, MaxIdle: 20 * time.Millisecond}, {Eternal: true}, {Eternal: true, Lateral: true, LifeFrom: cache.OwnLife}}
	for seed := range uint64(200) {
		var traces [2][]string
		for i := range traces {
			rnd, g := rand.New(rand.NewPCG(seed, 0)), &rig{t: t, now: base}
			s := Settings{Name: "test", MaxObjects: 3, MaxBytes: 40, Attr: cache.DefaultAttributes}
			if seed%4 != 0 {
				s.Auxiliaries = []Binding{{Kind: cache.Lateral, Aux: &g.peers, Gates: sendsValues}}
			}
			if g.Region, _ = New(s, &cache.Clock{Node: 2}, &g.digest); g.simple == nil {
				t.Fatal("nothing is replaced in place")
			} else if i == 1 {
				g.simple = nil
			}
			for step := range 60 {
				g.now += rnd.Int64N(8)
				c := cache.Command{Op: cache.Put, Key: fmt.Sprint(rnd.IntN(4)), Value: text(strings.Repeat("v", rnd.IntN(7)*rnd.IntN(8))), Attr: attrs[(int(seed)+step/20)%len(attrs)]}
				old, _ := g.Lookup(c.Key)
				known := []cache.Stamp{old.Stamp, old.Stamp, {}}[rnd.IntN(3)]
				switch rnd.IntN(10) {
				case 0:
					c.Op = cache.Remove
				case 1:
					c.Origin = cache.LocalOnly
				case 2:
					c.Seen = &known
				case 3, 4, 5:
					c.Origin, c.Stamp, c.Replaced = cache.FromLateral, cache.StampAt(g.now-rnd.Int64N(30), cache.NodeID(1+2*rnd.IntN(2))), known
				}
				rep := g.do(c)
				h, _, _ := g.lookup(c.Key)
				traces[i] = append(traces[i], fmt.Sprint(rep.Stamp, rep.Conflict, h.Value, h.Version(), h.Accessed, h.shared, h.covers, g.digest.Load(), g.peers.take(), g.Stats(), g.Status().Bytes))
			}
		}
		for step, got := range traces[0] {
			if got != traces[1][step] {
				t.Fatalf("seed %d, step %d:\n%s, want\n%s", seed, step, got, traces[1][step])
			}
		}
	}
}

// INCR starts the region's lifetime again, on every replica.
func TestKeptLifetimeOfTheRegionRestartsAtPeers(t *testing.T) {
	attr := cache.Attributes{Lateral: true, MaxLife: time.Second}
	a, b := replicas(t, Settings{Attr: attr})
	a.put("n", "1")
	a.now, b.now, attr.LifeFrom = base+900, base+900, cache.OwnLife
	a.do(cache.Command{Op: cache.Put, Key: "n", Value: text("2"), Attr: &attr})
	exchangeLogs(a, b)
	if _, ok := b.Get(base+1500, "n"); !ok || a.digest.Load() != b.digest.Load() {
		t.Error("the peer counts from the first write")
	}
}
