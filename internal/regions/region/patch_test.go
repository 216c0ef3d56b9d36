// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// replica returns a replicated region without a disk or a remote store, so that it allows in-place
// writes.
func replica(t *testing.T, node cache.NodeID) *rig {
	g := &rig{t: t, now: base}
	s := Settings{Name: "test", MaxObjects: -1, Attr: cache.DefaultAttributes}
	s.Auxiliaries = []Binding{{Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}
	var err error
	g.Region, err = New(s, &cache.Clock{Node: node}, &g.digest)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// sendTo applies the rig's outgoing changes to peer, and returns them.
func (g *rig) sendTo(peer *rig) []cache.Change {
	changes := g.peers.changes
	g.peers.changes = nil
	for _, ch := range changes {
		e := ch.Element
		peer.do(cache.Command{Op: ch.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Replaced: ch.Replaced})
	}
	return changes
}

func (g *rig) setByte(key string, at int, to byte, mayHoldBack bool) PatchResult {
	return g.Patch(g.now, key, false, Patch{
		Length:   func(present int) (int, bool) { return max(present, at+1), true },
		Write:    func(b []byte) bool { b[at] = to; return true },
		MayDefer: mayHoldBack,
	})
}

// When patches are mixed with puts and reads, a peer receives an unbroken chain of versions and
// ends with the writer's value. A value that a reader holds is never modified.
func TestPatchesReachAPeerInOrder(t *testing.T) {
	results := map[PatchResult]int{}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 2))
		g, peer := replica(t, 1), replica(t, 2)
		var model []byte
		var read, readThen string
		for range 100 {
			switch at := random.IntN(1 + []int{40, store.MaxPrivate, 2 * MaxSentAtOnce}[random.IntN(3)]); random.IntN(12) {
			case 0:
				model = []byte(strings.Repeat("p", at))
				c := cache.Command{Op: cache.Put, Key: "k", Value: text(string(model)), Attr: g.attrs.Kept}
				if random.IntN(2) == 0 {
					c.Op = cache.Update // Update is never applied in place
				}
				g.do(c)
			case 1:
				e, _ := g.Get(g.now, "k")
				read, readThen = e.Value.Bytes, strings.Clone(e.Value.Bytes)
			case 2:
				g.SendDeferred("k")
			default:
				to := byte(random.Uint32())
				result := g.setByte("k", at, to, random.IntN(8) > 0)
				results[result]++
				if result != PatchDeclined {
					model = append(model, make([]byte, max(at+1-len(model), 0))...)
					model[at] = to
				}
			}
		}
		g.SendAllDeferred()
		var last cache.Stamp
		for _, ch := range g.sendTo(peer) {
			if ch.Replaced != last {
				t.Fatalf("seed %d: a change replaces %v, but follows %v", seed, ch.Replaced, last)
			}
			last = ch.Element.Stamp
		}
		here, _ := g.Get(g.now, "k")
		there, _ := peer.Get(g.now, "k")
		if here.Value.Bytes != string(model) || there.Value.Bytes != string(model) || g.digest.Load() != peer.digest.Load() {
			t.Errorf("seed %d: the replicas differ from the model or from each other", seed)
		}
		if read != readThen {
			t.Errorf("seed %d: a patch modified a value that a reader still holds", seed)
		}
		g.mustAudit()
	}
	if results[PatchDeferred] < 50 || results[PatchStored] < 50 {
		t.Errorf("patch results: %v, want at least 50 deferred and 50 stored", results)
	}
}

func TestPatchesOfALongValueAreSentAsOne(t *testing.T) {
	g := replica(t, 1)
	g.do(cache.Command{Op: cache.Put, Key: "k", Value: text(strings.Repeat("p", 2*MaxSentAtOnce))})
	g.peers.changes = nil
	for i := range 100 {
		g.setByte("k", i, 'x', true)
	}
	e, _ := g.Get(g.now, "k")
	g.clock.Settled(g.now + 1)
	if settled := g.clock.Settled(g.now + 2); settled >= e.Stamp.Time || len(g.peers.changes) > 0 {
		t.Errorf("settled time %d, deferred write at %d, %d changes sent; want the write unsettled and unsent", settled, e.Stamp.Time, len(g.peers.changes))
	}
	g.SendDeferred("k")
	if settled := g.clock.Settled(g.now + 3); settled < e.Stamp.Time || len(g.peers.changes) != 1 {
		t.Errorf("settled time %d, write at %d, %d changes sent; want the write settled and sent once", settled, e.Stamp.Time, len(g.peers.changes))
	}
}

func largeSet() *collection.Edit {
	edit := collection.Replace(collection.Set)
	for i := range 2 * collection.ManyChanges {
		edit.Set(fmt.Sprint(i), "")
	}
	return edit
}

// Plan prepares a large write before the lock is taken. A set replaced this way must have all its
// new members and no others, even if the key changes between Plan and the put.
func TestPlanIsOutdatedByAWrite(t *testing.T) {
	other := collection.Replace(collection.Set)
	for _, between := range []cache.Command{
		{Op: cache.Get, Key: "k"},
		{Op: cache.Put, Key: "k", Value: text("v")},
		{Op: cache.Put, Key: "k", Value: other.Value()},
		{Op: cache.Remove, Key: "k"},
		{Op: cache.RemoveAll},
	} {
		other.Set("other", "")
		g, peer := replica(t, 1), replica(t, 2)
		edit := largeSet()
		end := g.Plan(g.now, "k", edit)
		g.do(between)
		g.do(cache.Command{Op: cache.Put, Key: "k", Value: edit.Value()})
		end()
		g.sendTo(peer)
		for _, r := range []*rig{g, peer} {
			rec, _, _ := r.lookup("k")
			if c := rec.Collection(); c == nil || c.Len() != edit.Len() || r.digest.Load() != g.digest.Load() {
				t.Errorf("after %s: node %d lacks the replacement", between.Op, r.clock.Node)
			}
		}
	}
}

// A replica prepares a large collection update before it locks the shard, so that it allocates
// little while holding the lock.
func TestPeerPlansALargeDelta(t *testing.T) {
	g, peer := replica(t, 1), replica(t, 2)
	edit := largeSet()
	g.do(cache.Command{Op: cache.Put, Key: "k", Value: edit.Value()})
	e := g.peers.changes[0].Element
	c := cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: e.Value, Attr: e.Attr, Stamp: e.Stamp}
	if err := store.Check(&c); err != nil {
		t.Fatal(err)
	}
	peer.planForeign(peer.now, &c)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	hash := peer.mem.Hash("k")
	peer.mem.Lock(hash)
	peer.putLocked(peer.now, &c, hash)
	peer.mem.Unlock(hash)
	runtime.ReadMemStats(&after)
	if objects := after.Mallocs - before.Mallocs; objects > 200 || peer.digest.Load() != g.digest.Load() {
		t.Errorf("%d objects are allocated under the lock; digests %x and %x; want at most 200 and equal digests", objects, peer.digest.Load(), g.digest.Load())
	}
}

func TestFrequentPatchesOfAShortValueAreSentAsOne(t *testing.T) {
	g, peer := replica(t, 1), replica(t, 2)
	g.PutBytes(g.now, "k", "a", nil, false)
	g.sendTo(peer)
	for range 3 {
		g.Patch(g.now, "k", false, Patch{
			Length:   func(present int) (int, bool) { return present, true },
			Write:    func(b []byte) bool { b[0]++; return true },
			MayDefer: true,
			Frequent: true,
		})
	}
	g.SendDeferred("k")
	if sent := g.sendTo(peer); len(sent) != 1 || sent[0].Element.Value.Bytes != "d" {
		t.Errorf("sent %v, want one change with the value d", sent)
	}
}
