// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
	"lateral/internal/testutil/meshtest/fake"
)

// A persistentFake adds no-op PersistentRegion methods to a fake region, so that syncs treat the
// region as stored on disk.
type persistentFake struct{ *fake.Region }

func (persistentFake) Persists() bool                         { return true }
func (persistentFake) AddOrdered(*converge.Coverage) bool     { return false }
func (persistentFake) Evicted() uint64                        { return 0 }
func (persistentFake) DropIf(func(cache.Stamp) bool) int      { return 0 }
func (persistentFake) DropChanges(func(cache.Stamp) bool) int { return 0 }
func (persistentFake) CanFullSync() bool                      { return false }
func (persistentFake) CompactFiles()                          {}
func (persistentFake) SetFilesAside(time.Time)                {}

func (persistentFake) Deny(int64, *cache.Element, func(cache.Stamp) bool, int64) (cache.Change, bool) {
	return cache.Change{}, false
}

// persistState configures the node with State as its only region, and marks that region as
// persistent. Call it before Start.
func (s *station) persistState() {
	var r PersistentRegion = &persistentFake{Region: s.State}
	s.Config().Regions = func() []mesh.Region { return []mesh.Region{r} }
	s.Config().Region = func(name string) (mesh.Region, bool) { return r, name == r.Name() }
}

// A sync round must deliver an element even if a third node overwrites it on the answering node
// during the round. When the round ends, the asking node assumes that it has every write that the
// answering node had.
func TestSyncIsRepeatedAfterAConcurrentMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 20 * time.Millisecond
		n := memnet.New()
		asker, answerer, third := newStation(t, n, 1, 1), newStation(t, n, 2, 2), newStation(t, n, 3, 3)
		all := []*station{asker, answerer, third}
		for _, s := range all {
			s.persistState()
			s.Keep(s.State, "common")
		}
		meshtest.Join(t, all...)
		n.SetDelay(meshtest.At(1), meshtest.At(2), delay)
		n.SetDelay(meshtest.At(2), meshtest.At(1), delay)
		time.Sleep(3 * time.Second)

		answerer.Keep(answerer.State, "k")
		began := asker.Member(2).State().Begun
		asker.Member(2).Link().RequestRound()
		time.Sleep(2 * delay) // the answerer has sent its summary of the region, but has not been asked for keys yet
		third.Keep(third.State, "k")
		third.Member(2).Link().RequestRound()

		meshtest.Until(t, time.Second, "synced", func() bool { return syncedSince(asker.Member(2), began) })
		if !asker.holds(asker.State, "k") {
			t.Error("the round has ended without an element that the answerer held when it began")
		}
		for _, s := range all {
			s.Stop()
		}
	})
}
