// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// With a tier, each replica holds a different subset of the keys in memory. This file supports
// turning a tier on and off, and sending a value to all replicas again.

// SetTiered sets whether the database has a tier. It must not run concurrently with a write.
func (d *DB) SetTiered(tiered bool) { d.tiered.Store(tiered) }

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
	// Load the tier's element into memory. The tier keeps a version for each member of a
	// collection, but memory does not, so those are dropped.
	if stored != nil && w.at.Absent() {
		rec := store.Record{Element: *stored, Shared: d.keys.Shared}
		rec.Attr = d.attrs.Of(stored.Attr)
		if rec.Value.Form == cache.FormCollection {
			members, err := collection.Of(rec.Value, rec.Stamp)
			if err != nil {
				return 0, err
			}
			members = members.ForkPlain()
			members.Restamp(rec.Stamp)
			rec.Value = members.Value()
		}
		d.keys.Observe(stored)
		w.at.Put(&rec, by.Now)
		w.noteVersion()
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
