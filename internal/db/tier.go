// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// With a tier, each replica holds a different subset of the keys in memory. This file supports
// turning a tier on and off, and sending a value to all replicas again.

// A Tier is a backing tier: a remote server that stores every key of the database, so that memory is only
// a cache of the tier. Its methods are called under a shard lock.
type Tier interface {
	// Observe receives the result of every change. The state cache.Forgotten means that the key has
	// a value, but the value is not in memory.
	Observe(op cache.Op, e cache.Element, origin cache.Origin)
	// Evicting receives an element that is about to be evicted from memory.
	Evicting(e cache.Element)
}

// SetTier attaches a backing tier, or detaches it if tier is nil. No write may run concurrently. If
// evicts is true, any key may be evicted from memory, because the tier stores them all.
func (d *DB) SetTier(now int64, tier Tier, evicts bool) {
	if tier == nil {
		d.tier.Store(nil)
	} else {
		d.tier.Store(&tier)
	}
	d.table.SetHasCopies(evicts || d.config.ReleaseGrant != nil)
	d.invalidations.AddAll(d.table, now)
}

// tellTier passes a change to the backing tier, if there is one. For a put, e is the entry that was written.
func (d *DB) tellTier(kind cache.EventKind, origin cache.Origin, c *cache.Change, e *store.Entry) {
	tier := d.tier.Load()
	switch {
	case tier == nil:
	case kind == cache.Written:
		(*tier).Observe(cache.Put, e.Record().Element, origin)
	case kind == cache.Removed:
		(*tier).Observe(c.Op, cache.Element{Key: strings.Clone(c.Element.Key), Stamp: c.Element.Stamp, State: cache.Tombstone}, origin)
	default:
		(*tier).Observe(cache.Put, cache.Element{Key: strings.Clone(c.Element.Key), Stamp: c.Element.Stamp, State: cache.Forgotten}, origin)
	}
}

// Generation returns a counter that increases with each change of a key, whether or not the key is in
// memory, for cache.Command.SeenGeneration. Changes of other keys may increase it too. It is 0 without a tier.
func (d *DB) Generation(key string) uint64 {
	if d.HasAllKeys() {
		return 0
	}
	return d.invalidations.Generation(d.table.Hash(key))
}

// NoteFetched counts an element that a miss has read from the tier. If keep is true, it also stores the
// element in memory, unless the key has changed since ticket t was taken. That is not logged, so only the
// primary may keep an element.
func (d *DB) NoteFetched(now int64, e *cache.Element, t loads.Ticket, keep bool) error {
	d.tierHits.Add(1)
	// Advance the clock even if the element is not kept, so that the next write gets a newer stamp.
	d.keys.Observe(e)
	if !keep {
		return nil
	}
	w := d.lock(e.Key, cache.FromRemote)
	defer w.End()
	w.by.Now = now
	if d.invalidations.IsStale(w.hash, t) || (!w.at.Absent() && !w.at.Entry.Stamp().Before(e.Stamp)) {
		return nil
	}
	fetched := *e
	fetched.Accessed = min(now, max(e.Accessed, e.Stamp.UnixMilli()))
	return w.storeFromTier(&fetched)
}

// storeFromTier puts an element of the tier into memory. The tier keeps a version for each member of a
// collection, but memory does not, so those are dropped.
func (w *Write) storeFromTier(stored *cache.Element) error {
	rec := store.Record{Element: *stored, Shared: w.db.keys.Shared}
	rec.Attr = w.db.attrs.Of(stored.Attr)
	if rec.Value.Form == cache.FormCollection {
		members, err := collection.Of(rec.Value, rec.Stamp)
		if err != nil {
			return err
		}
		members = members.ForkPlain()
		members.Restamp(rec.Stamp)
		rec.Value = members.Value()
	}
	w.at.Put(&rec, w.by.Now)
	w.noteVersion()
	return nil
}

// PurgeTombstones drops the tombstones up to a stamp time, except those that the tier does not have yet.
func (d *DB) PurgeTombstones(upTo uint64) {
	d.table.Reap(upTo, func(rec *store.Record) {
		d.keys.History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
		d.table.Forgot().Raise(rec.Stamp.Time)
	})
}

// LogWholeUpTo declares that other replicas may have evicted the keys that were last changed at or
// before the given stamp time. With a backing tier, the next change of such a key is logged as a
// whole value, because a replica without the key could not apply a partial update.
func (d *DB) LogWholeUpTo(time uint64) { d.wholeUpTo.Raise(time) }

// othersMayLack reports whether some replica may have evicted the key, and so could not apply a
// partial update to it.
func (w *Write) othersMayLack() bool {
	return w.db.table.TierPosition() != nil && w.at.Live() && w.at.Entry.ChangedAt() <= w.db.wholeUpTo.Load()
}

// tombstoneExpired replaces an expired value with a tombstone, because the value has not been
// written to the backing tier yet. The tier may have an older version with a longer TTL, which must
// not reappear.
func (w *Write) tombstoneExpired() {
	stamp := store.Successor(cache.Stamp{Time: w.at.Entry.ChangedAt(), Node: w.at.Entry.Stamp().Node})
	tombstone := cache.Element{Key: w.key, Attr: w.db.attrs.Default, Stamp: stamp, Accessed: w.by.Now, State: cache.Tombstone}
	w.at.Put(&store.Record{Element: tombstone, Shared: true}, w.by.Now)
}

// PassLostEffects sets a function that receives each partial update from the log whose key this
// replica does not have. The function may be nil. It runs under the lock of the key, and must copy
// any strings that it retains. PassLostEffects must not run concurrently with a write.
func (d *DB) PassLostEffects(keep func(*journal.Put)) { d.lostEffects = keep }

func (d *DB) passLostEffect(p *journal.Put) {
	if d.lostEffects != nil {
		d.lostEffects(new(*p)) // a copy, so that p does not escape
	}
}

// QuietNote is the Writer.Note of a put that changes nothing visible to clients. On a replica it is
// decoded as the caller QuietCaller, for which Follow notifies no watcher.
const (
	QuietNote   = "quiet"
	QuietCaller = math.MaxUint64
)

// Reload logs the current value of a key again, with its existing version, so that all replicas
// have it in memory. It returns the number of key and value bytes logged. stored is the backing
// tier's element, or nil; it is used only if memory has no version of the key. Reload must be
// called on the primary.
func (d *DB) Reload(by *Writer, key string, stored *cache.Element) (logged int, _ error) {
	w := d.Begin(by, key)
	defer w.End()
	if stored != nil && w.at.Absent() {
		d.keys.Observe(stored)
		if err := w.storeFromTier(stored); err != nil {
			return 0, err
		}
	}
	if !w.heldByAllReplicas() {
		return 0, nil
	}
	// Publish the value without notifying watchers, because nothing changes for clients.
	e := w.at.Entry
	c := change{origin: cache.Application, note: by.Note, quiet: true}
	c.Op, c.Region, c.More = cache.Put, d.keys.Name, by.More
	c.Element = cache.Element{Key: e.Key(), Value: wholeValue(e), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	d.publish(&c)
	return len(key) + len(c.Element.Value.Bytes), nil
}
