// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"

	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Beside a tier each copy holds other keys. The functions here let a tier come and go, and give all copies a value again.

// SetTiered changes Config.Tiered. No write may run meanwhile.
func (d *DB) SetTiered(tiered bool) { d.tiered.Store(tiered) }

// LogWholeUpTo says that other copies may have evicted the keys which last changed up to a version time. Beside a
// backing tier the log carries the next change of such a key as a whole value, since every copy has to hold the result.
func (d *DB) LogWholeUpTo(time uint64) { d.wholeUpTo.Raise(time) }

// othersMayLack reports whether an effect on the value of the key would be of no use to some copy.
func (w *Write) othersMayLack() bool {
	return w.db.table.Stored() != nil && w.at.Live() && w.at.Entry.ChangedAt() <= w.db.wholeUpTo.Load()
}

// tombstoneExpired takes the place of dropping an unwritten value that has expired. The tier may have an older version with a
// longer life, which must not count again.
func (w *Write) tombstoneExpired() {
	stamp := store.Successor(cache.Stamp{Time: w.at.Entry.ChangedAt(), Node: w.at.Entry.Stamp().Node})
	tombstone := cache.Element{Key: w.key, Attr: w.db.attrs.Default, Stamp: stamp, Accessed: w.by.Now, State: cache.Tombstone}
	w.at.Put(&store.Record{Element: tombstone, Shared: true}, w.by.Now)
}

// PassLostEffects has keep called with each effect of the log on a key that this copy lacks. It runs under the lock of the
// key, and has to copy the strings that it keeps. It may be nil. No write may run meanwhile.
func (d *DB) PassLostEffects(keep func(*journal.Put)) { d.lostEffects = keep }

func (d *DB) passLostEffect(p *journal.Put) {
	if d.lostEffects != nil {
		d.lostEffects(new(*p)) // a copy, so that p does not escape
	}
}

// QuietNote marks a put that changes nothing for clients. The reader of notes gives it QuietCaller, and Follow then tells
// no watcher.
const (
	QuietNote   = "quiet"
	QuietCaller = math.MaxUint64
)

// Reload logs the value of a key, with the version that it has, and returns the bytes of both. stored is the tier's element, or nil;
// it counts if memory has no version of the key. The caller is the primary.
func (d *DB) Reload(by *Writer, key string, stored *cache.Element) (logged int, _ error) {
	w := d.Begin(by, key)
	defer w.End()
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
	e := w.at.Entry
	c := change{origin: cache.Application, note: by.Note, quiet: true}
	c.Op, c.Region, c.More = cache.Put, d.keys.Name, by.More
	c.Element = cache.Element{Key: e.Key(), Value: wholeValue(e), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	d.publish(&c)
	return len(key) + len(c.Element.Value.Bytes), nil
}
