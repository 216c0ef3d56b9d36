// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"slices"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Backing is a remote tier that has every key of a database, of which memory is then a cache. Observe and Evicting run under
// the lock of a shard.
type Backing interface {
	Fetch(ctx context.Context, region, key string) (cache.Element, bool, error)
	// Observe gets the result of every change. An element in the state cache.Forgotten has a value that memory lacks.
	Observe(op cache.Op, e cache.Element, origin cache.Origin)
	// Evicting gets a value that leaves memory.
	Evicting(e cache.Element)
}

// fetchOnlyBacking is a Backing as the auxiliary that a miss asks. Observe takes the place of Note.
type fetchOnlyBacking struct{ Backing }

func (fetchOnlyBacking) Note(cache.Change) {}

// SetBacking gives a Mirror a backing tier under a name, or with nil takes it away. No write may run meanwhile. With
// evicts, memory drops any key, since the tier has them all.
func (r *Region) SetBacking(now int64, name string, tier Backing, evicts bool) {
	var more []Binding
	if tier != nil {
		more = []Binding{{Name: name, Kind: cache.RemoteTier, Aux: fetchOnlyBacking{tier}, Backing: tier, Filters: Filters{UseRemote: true}}}
	}
	r.bind(more...)
	r.mem.SetHasCopies(evicts || r.aux.hasCopies())
	r.invalidateAll(now)
}

// bind puts the auxiliaries of the settings in force, and some more.
func (r *Region) bind(more ...Binding) {
	var all, tiers []*Binding
	for _, b := range slices.Concat(r.settings.Auxiliaries, more) {
		all = append(all, &b)
		if b.Kind != cache.Lateral {
			tiers = append(tiers, &b)
		}
	}
	r.aux.bound.Store(&all)
	r.tiers.bound.Store(&tiers)
	r.tiered.Store(len(tiers) > 0)
}

// backing returns nil if the region has no such tier.
func (x *auxiliaries) backing() *Binding {
	for _, b := range x.bindings() {
		if b.Backing != nil {
			return b
		}
	}
	return nil
}

// notifyEvicting precedes an eviction.
func (x *auxiliaries) notifyEvicting(rec *store.Record) {
	if b := x.backing(); b != nil && rec.State == cache.Live && rec.Shared {
		b.Backing.Evicting(rec.Element)
	}
}
