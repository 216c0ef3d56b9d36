// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A journalWriter gives the journal of a region the result of each change, under the lock of its key. A nil one is that of a region without files.
type journalWriter struct {
	to     journal.Sink
	region string
	node   cache.NodeID
	merge  func() *merge.Layer // returns nil unless the region has local versions beside shared ones
}

// HasJournal reports whether the region is kept in files.
func (r *Region) HasJournal() bool { return r.journal != nil }

// written records what a write on the general path is about to store.
func (j *journalWriter) written(w *store.Write, rec *store.Record) {
	if j == nil {
		return
	}
	if j.merge() != nil && !rec.Shared {
		j.local(rec)
		return
	}
	members, delta := rec.Collection(), w.Merged
	if members != nil && members == w.Prev.Collection() {
		delta = members.Unchanged()
	}
	followsJournal := w.Prev.Shared || j.merge() == nil
	if len(rec.Value.Bytes) > cache.MaxValue {
		return // the rewind of a clock has stored it again, and a snapshot follows
	}
	if members == nil || delta == nil || !followsJournal {
		journal.AppendVersioned(j.to, rec.Element, journal.NoFlush)
		return
	}
	kind := byte(journal.FullSyncDone)
	if w.Live {
		kind = journal.Merged
	}
	e := rec.Element
	e.Value = delta.Value()
	j.to.Append(kind, journal.ChangeOf(e))
}

// local records a change that stays on this node. It must not reach peers after a restart, so
// only the tombstone that it may have sent them is kept.
func (j *journalWriter) local(rec *store.Record) {
	if hidden := rec.Hidden; hidden != nil && hidden.State == cache.Tombstone {
		journal.AppendVersioned(j.to, rec.SharedElement(), journal.NoFlush)
		return
	}
	j.merge().NoteMissing(rec.SharedStamp())
	j.dropped(rec.Key)
}

// stored records an element that is stored without a write.
func (j *journalWriter) stored(rec *store.Record) {
	switch {
	case j == nil:
	case rec.State == cache.Forgotten:
		j.dropped(rec.Key)
	default:
		j.written(new(store.Write), rec)
	}
}

func (j *journalWriter) dropped(key string) { j.removed(key, cache.Stamp{}) }

func (j *journalWriter) removed(key string, upTo cache.Stamp) {
	if j != nil {
		j.to.Append(journal.Dropped, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: upTo}})
	}
}

// rangeRemoved follows the sweep, so that the records of all that it has removed come before it.
func (j *journalWriter) rangeRemoved(op cache.Op, name string, stamp cache.Stamp) {
	if j != nil {
		j.to.Append(journal.Range, journal.Removal(j.region, op, name, stamp))
	}
}

func (j *journalWriter) touched(key string, at int64) {
	if j != nil {
		j.to.Append(journal.Touched, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: cache.StampAt(at, j.node)}})
	}
}

// changedInPlace records the bytes of an entry.
func (j *journalWriter) changedInPlace(e *store.Entry) {
	if j != nil {
		c := journal.PutOf(e, borrow.Lend(e.Bytes()))
		j.to.Append(journal.Stored, c)
		borrow.Revoke(c.Element.Value.Bytes)
	}
}
