// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// A Backing is a remote tier that has every key of an ordered region, of which memory is then a cache.
type Backing interface {
	// NeedsEvicted reports whether the tier may lack an element that leaves memory.
	NeedsEvicted(e *cache.Element) bool
}

// Rewrite sends the backing tier what memory holds under a key.
func (r *Region) Rewrite(key string) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	rec, found := r.mem.Peek(key, hash)
	b := r.aux.backing()
	switch {
	case !found || !rec.Shared:
	case rec.State == cache.Live:
		r.aux.sendValue(b, &cache.Command{}, &rec, cache.Stamp{}, nil)
	case rec.State == cache.Tombstone:
		b.Aux.Note(r.aux.removal(cache.Remove, rec.Key, rec.Stamp))
	}
}

// Outdate has the primary evict a version on all copies, without writing it back.
func (r *Region) Outdate(key string, version cache.Stamp) {
	entered := r.settings.Order.Enter()
	if !entered {
		return
	}
	defer r.settings.Order.Leave()
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	rec, found := r.mem.Peek(key, hash)
	if !found || rec.State != cache.Live || rec.Stamp != version {
		return
	}
	r.aux.sendNotice(key, version, max(rec.Accessed, rec.LifeBegan()))
	r.merge.RemoveFromDigest(&rec)
	r.journal.dropped(key)
	r.mem.Drop(key, hash)
	r.invalid.add(hash, rec.Accessed)
	r.watchers.notifyGone(cache.Evicted, &rec)
}

// backing returns nil if the region has no such tier.
func (x *auxiliaries) backing() *Binding {
	for i := range x.bindings {
		if x.bindings[i].Backing != nil {
			return &x.bindings[i]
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
