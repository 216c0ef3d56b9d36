// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/storage/store"
)

type silentPeers struct{ cache.Auxiliary }

// The range tombstone of a flush that was restored from disk is kept until all peers have received
// it, because a peer may have been offline during the flush.
func TestRestoredFlushIsKeptUntilItIsStable(t *testing.T) {
	flush := cache.StampAt(1000, 1)
	for stable, want := range map[uint64]int{flush.Time - 1: 1, flush.Time: 0} {
		s := Settings{Name: "R", MaxObjects: -1, Attr: cache.DefaultAttributes, RegionAdapter: func(*store.Config) {},
			Auxiliaries: []Binding{{Kind: cache.Lateral, Aux: silentPeers{}, Filters: Filters{UseLateral: true, AllowPut: true}}}}
		s.Stable = func() uint64 { return stable }
		r, err := New(s, &cache.Clock{Node: 1}, converge.New(1))
		if err != nil {
			t.Fatal(err)
		}
		r.Dataset().History.RestoreRange(2000, cache.RemoveAll, "", flush)
		r.Settle(2000)
		if exported := r.Dataset().History.Ranges(); r.MergeIfBuilt() != nil || len(exported) != want {
			t.Errorf("a snapshot gets %v, want %d; a layer is built: %t", exported, want, r.MergeIfBuilt() != nil)
		}
		if got := r.Merge().Ranges(); len(got) != want {
			t.Errorf("a later layer has %v, want %d", got, want)
		}
	}
}
