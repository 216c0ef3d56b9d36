// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Backing is a remote tier that has every key of a database, of which memory is then a cache. Its methods run under
// the lock of a shard.
type Backing interface {
	cache.Auxiliary
	// NeedsEvicted reports whether the tier may lack an element that leaves memory.
	NeedsEvicted(e *cache.Element) bool
	// Observe gets the result of every change, also of those that another host writes to the tier. An element in the
	// state cache.Forgotten has a value that memory lacks.
	Observe(op cache.Op, e cache.Element)
}

// SetBacking gives a Mirror a backing tier under a name, or with nil takes it away. No write may run meanwhile. With
// evicts, memory drops any key, since the tier has them all.
func (r *Region) SetBacking(now int64, name string, tier Backing, evicts bool) {
	var more []Binding
	if tier != nil {
		more = []Binding{{Name: name, Kind: cache.RemoteTier, Aux: tier, Backing: tier, Gates: Gates{UseRemote: true}}}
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

// Rewrite sends the backing tier what memory holds under a key.
func (r *Region) Rewrite(key string) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	rec, found := r.mem.Peek(key, hash)
	b := r.aux.backing()
	switch {
	case b == nil, !found, !rec.Shared:
	case rec.State == cache.Live:
		r.aux.sendValue(b, &cache.Command{}, &rec, cache.Stamp{}, nil)
	case rec.State == cache.Tombstone:
		b.Aux.Note(r.aux.removal(cache.Remove, rec.Key, rec.Stamp))
	}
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

// writeBack precedes an eviction.
func (x *auxiliaries) writeBack(rec *store.Record) {
	b := x.backing()
	if b != nil && rec.State == cache.Live && rec.Shared && b.Backing.NeedsEvicted(new(rec.Element)) { // a copy, so that rec does not escape
		x.sendValue(b, &cache.Command{}, rec, cache.Stamp{}, nil)
	}
}
