// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/health"
)

// newSides returns nodes with an ordered region and a primary.
func newSides(t *testing.T, nodes int, more string) *rivals {
	r := newRivals(t, nodes, "ordered", more, false)
	time.Sleep(5 * time.Second)
	return r
}

// cutOff parts the last node from the others, and returns once both sides have a primary.
func (r *rivals) cutOff() {
	last := len(r.nodes) - 1
	for i := range last {
		r.net.Partition(rivalAddr(i), rivalAddr(last))
	}
	time.Sleep(20 * time.Second)
}

// primary returns the first node that is one.
func (r *rivals) primary() int {
	for i, n := range r.nodes {
		if n.Status().Order.IsPrimary {
			return i
		}
	}
	r.t.Fatal("there is no primary")
	return 0
}

func TestPartitionNamesCollidedKeys(t *testing.T) {
	const smallLog = "jcs.auxiliary.LTCP.attributes.LogBytes=64K\n"
	for _, c := range []struct {
		name, more string
		nodes      int
	}{{"by the log", "", 2}, {"by a sync", smallLog, 2}, {"three by the log", "", 3}, {"three by a sync", smallLog, 3}} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { collideInPartition(t, newSides(t, c.nodes, c.more)) })
		})
	}
}

func collideInPartition(t *testing.T, r *rivals) {
	r.nodes[0].History()
	r.run(r.primary(), "SET old 1; SET gone 1; SET mine 1; SET yours 1; RPUSH jobs a b c; HSET sess:7f3a9c01d2e84b56 user anna", time.Second)
	began := time.Now()
	r.cutOff()
	a, b := r.primary(), len(r.nodes)-1
	r.run(a, "INCR n; DEL gone; LPOP jobs; HSET sess:7f3a9c01d2e84b56 cart 1; SET mine 2; SET mine 3; SET brief 1 PX 10", time.Second)
	r.run(b, "INCR n; SET gone 2; LPOP jobs; HSET sess:7f3a9c01d2e84b56 theme dark; SET late 1; SET yours 2; DEL yours", time.Second)
	r.run(a, "DEL late", time.Second)
	for i := range 100 { // more than the small log keeps
		r.run(a, fmt.Sprint("SET a", i, " ", strings.Repeat("v", 2000)), 0)
		r.run(b, fmt.Sprint("SET b", i, " ", strings.Repeat("v", 2000)), 0)
	}
	r.net.HealAll()
	healed := time.Now()
	time.Sleep(20 * time.Second)
	r.run(r.primary(), "DEL mine a1 b1; SET b2 again; SET a2 again", time.Minute)

	want := []string{"App gone", "App jobs", "App late", "App n", "App sess:7f3a…"}
	for i, n := range r.nodes {
		got := n.Status().Order.Partitions
		if len(got) != 1 || got[0].Collisions != len(want) || !slices.Equal(got[0].Keys, want) {
			t.Fatalf("node %d: %+v", i, got)
		}
		if p := got[0]; p.Began.Sub(began).Abs() > 2*time.Second || p.Ended.Before(healed) {
			t.Errorf("node %d: from %v to %v, want %v to %v", i, p.Began, p.Ended, began, healed)
		}
	}
	if lines := r.logged(strings.Join(want, ", ")); len(lines) != len(r.nodes) {
		t.Errorf("want the keys once for each node, got %q", lines)
	}
	if lines := r.logged("concurrently"); len(lines) > 0 || r.found("n*") != "" {
		t.Errorf("an ordered region is advised to become one: %q", lines)
	}
	if tile := r.nodes[0].History().Health(t.Context()).Tiles[2]; tile.Level != health.Warning || !strings.Contains(tile.Detail, "5 keys") {
		t.Errorf("%+v", tile)
	}
}

func TestPartitionReportsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newSides(t, 2, "")
		for _, keys := range []int{0, 3 * cache.MaxPartitionKeys} {
			r.cutOff()
			for i := range keys {
				r.run(i%2, fmt.Sprint("SET k", i, " first"), time.Millisecond)
				r.run(1-i%2, fmt.Sprint("SET k", i, " second"), time.Millisecond)
			}
			r.net.HealAll()
			time.Sleep(time.Minute)
		}
		got, other := r.nodes[0].Status().Order.Partitions, r.nodes[1].Status().Order.Partitions
		if len(got) != 2 || len(other) != 2 || got[0].Collisions != 0 || len(r.logged("no key was written")) != 2 {
			t.Fatalf("%+v and %+v", got, other)
		}
		if p := got[1]; p.Collisions != 3*cache.MaxPartitionKeys || len(p.Keys) != cache.MaxPartitionKeys || !slices.Equal(p.Keys, other[1].Keys) {
			t.Errorf("%+v and %+v", p, other[1])
		}
	})
}
