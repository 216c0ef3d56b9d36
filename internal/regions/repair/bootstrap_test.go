// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// donors starts count connected nodes with identical elements. It also returns an empty node, not
// yet started, that knows their addresses.
func donors(t *testing.T, n *memnet.Net, count, elements int) (joiner *station, all []*station) {
	t.Helper()
	for i := range count {
		all = append(all, newStation(t, n, i+1, cache.NodeID(i+1)))
	}
	value := strings.Repeat("v", 100)
	for i := range elements {
		e := cache.Element{Key: fmt.Sprint("key", i), Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: all[0].Clock.Next(time.Now().UnixMilli())}
		for _, s := range all {
			s.State.KeepLocked(e)
		}
	}
	meshtest.Join(t, all...)
	time.Sleep(time.Second)
	joiner = newStation(t, n, count+1, cache.NodeID(count+1))
	for i := range count {
		joiner.Knows(all[i])
		n.SetDelay(meshtest.At(i+1), meshtest.At(count+1), 5*time.Millisecond)
		n.SetDelay(meshtest.At(count+1), meshtest.At(i+1), 5*time.Millisecond)
	}
	return joiner, all
}

// An empty node loads its initial data from several peers. Each element is sent exactly once, the
// new node sends almost nothing back, and all digests match afterwards.
func TestBootstrapFromSeveralPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		const elements = 20_000
		j, all := donors(t, n, 3, elements)
		j.Start()
		meshtest.Until(t, time.Minute, "synced with all", func() bool {
			return syncedSince(j.Member(1), 0) && syncedSince(j.Member(2), 0) && syncedSince(j.Member(3), 0)
		})
		sum := uint64(0)
		for _, s := range all {
			out := s.Synced("State").ElementsOut
			sum += out
			if out < elements/chunks {
				t.Errorf("donor %d sent %d of %d elements, want at least one chunk", s.ID(), out, elements)
			}
			if !equal(s, j) {
				t.Errorf("donor %d and the joiner have different digests", s.ID())
			}
		}
		if tr := j.Synced("State"); sum != elements || tr.ElementsIn != elements || tr.ElementsOut != 0 || tr.BytesOut > 2000 {
			t.Errorf("donors sent %d elements, joiner's traffic %+v; want each element once, and at most 2000 bytes back", sum, tr)
		}
		if _, _, ok := j.bootstraps.percent("State"); ok || j.bootstraps.fresh("State") {
			t.Error("the bootstrap has not finished")
		}
		for _, s := range append(all, j) {
			s.Stop()
		}
	})
}

// If two of three peers crash while sending a new node its initial data, the remaining peer sends
// the rest. A concurrent write is not lost.
func TestBootstrapSurvivesLossOfDonors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		j, all := donors(t, n, 3, 30_000)
		j.Start()
		meshtest.Until(t, time.Second, "giving", func() bool { _, k, ok := j.bootstraps.percent("State"); return ok && k == 3 })
		all[2].Kill()
		all[1].Kill()
		all[0].Put(all[0].State, "key7", "new")
		j.Put(j.State, "key8", "own")
		meshtest.Until(t, time.Minute, "filled", func() bool { return equal(j, all[0]) && syncedSince(j.Member(1), 0) })
		if e, _ := j.State.Get(0, "key7"); e.Value.Bytes != "new" {
			t.Errorf("key7 = %+v, want the value new", e)
		}
		for _, s := range append(all, j) {
			s.Stop()
		}
	})
}

// Empty nodes that start together do not wait for each other, and later get the elements of a node
// that has data.
func TestEmptyNodesStartTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		meshtest.Until(t, time.Second, "synced", func() bool { return syncedSince(a.Member(2), 0) && syncedSince(b.Member(1), 0) })
		full := newStation(t, n, 3, 3)
		for i := range 500 {
			full.Keep(full.State, fmt.Sprint("k", i))
		}
		full.Knows(a)
		full.Knows(b)
		full.Start()
		meshtest.Until(t, time.Second, "all equal", func() bool { return equal(a, full) && equal(b, full) })
		for _, s := range []*station{a, b, full} {
			s.Stop()
		}
	})
}

// A new node loads its initial data in chunks. Every chunk must be requested, even if links close
// while chunks are assigned to them.
func TestBootstrapChunkAssignment(t *testing.T) {
	f := bootstraps{active: map[string]*regionBootstrap{}, filled: map[string]bool{}}
	a, b, c := &link{}, &link{}, &link{}
	if _, turn := f.next(a, "r", false); turn != actionCompare {
		t.Error("next without a bootstrap did not return actionCompare")
	}
	seen := map[converge.Range]int{}
	take := func(l *link) bootstrapAction {
		g, turn := f.next(l, "r", true)
		if turn == actionRequest {
			seen[g]++
		}
		return turn
	}
	take(a)
	take(b)
	f.progress(a, "r", 100, 50)
	if p, n, ok := f.percent("r"); !ok || p != 100/chunks/2 || n != 2 {
		t.Errorf("percent = %v, %v, %v, want half a chunk from 2 donors", p, n, ok)
	}
	f.finishChunk(b, "r", true)
	f.releaseChunks(b) // b is between chunks, so it has none to release
	f.finishChunk(a, "r", false)
	if _, _, ok := f.percent("r"); ok || !f.fresh("r") {
		t.Error("the bootstrap was not reset after its last donor failed")
	}
	clear(seen)
	for take(a) == actionRequest { // the reset bootstrap starts again with the first chunk
		if take(c) == actionRequest {
			f.releaseChunks(c)
		}
		f.finishChunk(a, "r", true)
		if !f.fresh("r") {
			break
		}
	}
	if len(seen) != chunks {
		t.Errorf("requested chunks = %v, want all of them", seen)
	}
	f.next(a, "r", true)
	if _, turn := f.next(a, "none", false); turn != actionCompare {
		t.Errorf("next for another region = %v, want actionCompare", turn)
	}
}
