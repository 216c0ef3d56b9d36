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

// LogWholeUntil has the log carry values in place of effects until a time, so that a copy learns the result of each
// write although it lacks the key. It concerns only a database with a tier.
func (d *DB) LogWholeUntil(end int64) { d.wholeUntil.Store(end) }

func (w *Write) logsWhole() bool { return w.by.Now < w.db.wholeUntil.Load() }

// PassLostEffects has keep called, until stop, with each effect of the log whose key this copy lacks. It runs under the
// lock of the key, and has to copy the strings that it keeps.
func (d *DB) PassLostEffects(keep func(*journal.Put)) (stop func()) {
	d.lostEffects.Store(&keep)
	return func() { d.lostEffects.CompareAndSwap(&keep, nil) }
}

func (d *DB) passLost(p *journal.Put) {
	if keep := d.lostEffects.Load(); keep != nil {
		(*keep)(new(*p)) // a copy, so that p does not escape
	}
}

// QuietNote marks a put that changes nothing for clients. The reader of notes gives it QuietCaller, and Follow then tells
// no watcher.
const (
	QuietNote   = "quiet"
	QuietCaller = math.MaxUint64
)

// Recall logs the value of a key, with the version that it has, and returns the bytes of both. stored is the tier's element, or nil;
// it counts if memory has no version of the key. The caller is the primary.
func (d *DB) Recall(by *Writer, key string, stored *cache.Element) (logged int, _ error) {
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
	if !w.copied() {
		return 0, nil
	}
	e := w.at.Entry
	c := change{origin: cache.Application, note: by.Note, quiet: true}
	c.Op, c.Region, c.More = cache.Put, d.keys.Name, by.More
	c.Element = cache.Element{Key: e.Key(), Value: wholeValue(e), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	d.publish(&c)
	return len(key) + len(c.Element.Value.Bytes), nil
}
