// SPDX-License-Identifier: Apache-2.0

package region

import (
	"context"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A Backing is a remote tier that stores every key of a database, so that memory is only a cache of
// the tier. Observe and Evicting are called under a shard lock.
type Backing interface {
	Fetch(ctx context.Context, region, key string) (cache.Element, bool, error)
	// Observe receives the result of every change. The state cache.Forgotten means that the key has
	// a value, but the value is not in memory.
	Observe(op cache.Op, e cache.Element, origin cache.Origin)
	// Evicting receives an element that is about to be evicted from memory.
	Evicting(e cache.Element)
}

// fetchOnlyBacking adapts a Backing to cache.Auxiliary, so that misses can fetch from it. Note does
// nothing, because changes reach the tier through Observe.
type fetchOnlyBacking struct{ Backing }

func (fetchOnlyBacking) Note(cache.Change) {}

// SetBacking attaches a named backing tier to a database's region, or detaches it if tier is nil.
// No write may run concurrently. If evicts is true, any key may be evicted from memory, because the
// tier stores them all.
func (r *Region) SetBacking(now int64, name string, tier Backing, evicts bool) {
	var more []Binding
	if tier != nil {
		more = []Binding{{Name: name, Kind: cache.RemoteTier, Aux: fetchOnlyBacking{tier}, Backing: tier, Filters: Filters{UseRemote: true}}}
	}
	r.bind(more...)
	r.mem.SetHasCopies(evicts || r.aux.hasCopies())
	r.invalidateAll(now)
}

// bind sets the region's auxiliaries to the configured ones, followed by the given bindings.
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

// backing returns the binding of the backing tier, or nil if there is none.
func (x *auxiliaries) backing() *Binding {
	for _, b := range x.bindings() {
		if b.Backing != nil {
			return b
		}
	}
	return nil
}

// notifyEvicting passes a live, replicated record to the backing tier, if any, before the record is
// evicted.
func (x *auxiliaries) notifyEvicting(rec *store.Record) {
	if b := x.backing(); b != nil && rec.State == cache.Live && rec.Shared {
		b.Backing.Evicting(rec.Element)
	}
}
