// SPDX-License-Identifier: Apache-2.0

package db

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// history implements journal.History for a database. The files of a database may have been written by
// a replicated region, before its mode was changed, so they can contain collections with member versions.
type history struct{ db *DB }

func (h history) Replaced(key string, before, after cache.Stamp) {
	if b := h.db.borrower.Load(); b != nil {
		(*b).ReplaceInDigest(key, before, after)
	}
}

func (history) MergeMembers(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	next.Apply(d, at)
	return next
}

func (history) Ranges() []cache.Element { return nil }

func (history) OnDisk(string) (cache.Element, bool) { return cache.Element{}, false }

// RestoreRange repeats a removal of many keys. Of a newer collection with member versions, it removes the
// older members.
func (h history) RestoreRange(now int64, op cache.Op, name string, stamp cache.Stamp) {
	d := h.db
	d.table.Forgot().Raise(stamp.Time)
	if op == cache.RemoveAll {
		if _, dropped := d.table.Reset(stamp.Time, d.cleared); dropped != nil {
			return
		}
	}
	d.sweep(op, name, stamp, false)
	var newer []string
	d.table.Walk(func(e *store.Entry) {
		if e.HasValue() && e.Form() == cache.FormCollection && store.InRange(op, name, e.LentKey(), e.AttrIn(new(cache.Attributes))) {
			newer = append(newer, e.Key())
		}
	}, journal.NoFlush)
	for _, key := range newer {
		d.cutMembers(now, key, stamp)
	}
}

func (d *DB) cutMembers(now int64, key string, removal cache.Stamp) {
	w := d.lock(key, cache.FromLateral)
	defer w.unlock()
	if !w.at.Live() || w.at.HoldsPlain() {
		return
	}
	rec := w.at.Entry.Record()
	if rec.Collection() == nil {
		return
	}
	if rest := rec.Collection().Cut(removal); rest.Len() > 0 {
		rec.Value, rec.Attr = rest.Value(), d.attrs.ValidLife(rec.Attr, rest)
		w.at.Put(&rec, now)
	} else {
		w.at.Drop()
	}
	w.noteVersion()
}

// LimitRestore limits memory use during a restore from files, and is called between records. It purges the
// tombstones up to the given stamp time. It evicts only when memory is far above the limit, because the
// records themselves include the evictions that happened at the limit.
func (d *DB) LimitRestore(stable uint64) {
	d.PurgeTombstones(stable)
	if d.table.Budget().FarOverLimit() {
		d.table.Evict()
	}
}

// EndRestore finishes a restore from files. It drops the keys that expired while the host was stopped,
// and evicts down to the database's limits.
func (d *DB) EndRestore(now int64) {
	if d.table.MayExpire() {
		d.ExpireDue(now, func() {})
	}
	d.keys.EndRestore()
	d.table.Evict()
}
