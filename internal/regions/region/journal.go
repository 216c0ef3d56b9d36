// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A journalWriter records the result of each change in a region's journal, while the key's shard is
// locked. It is nil in a region that is not persisted, and its methods then do nothing.
type journalWriter struct {
	to     journal.Sink
	region string
	node   cache.NodeID
	// merge is nil unless the region is replicated, and only then do local and replicated versions differ.
	merge *merge.Layer
}

// written records what a write on the general path is about to store.
func (j *journalWriter) written(w *store.Write, rec *store.Record) {
	if j == nil {
		return
	}
	if j.merge != nil && !rec.Shared {
		j.local(rec)
		return
	}
	// For a collection, journal only the delta if possible. That requires the previous version to
	// be in the journal.
	members, delta := rec.Collection(), w.Merged
	if members != nil && members == w.Prev.Collection() {
		delta = members.Unchanged()
	}
	followsJournal := w.Prev.Shared || j.merge == nil
	if len(rec.Value.Bytes) > cache.MaxValue {
		// Skip a value that exceeds the limit for one record. It is stored again only when the
		// node's clock is rewound, and the snapshot that follows the rewind saves it.
		return
	}
	if members == nil || delta == nil || !followsJournal {
		journal.AppendVersioned(j.to, rec.Element, journal.NoFlush)
		return
	}
	kind := byte(journal.MergedOrCreated)
	if w.Live {
		kind = journal.Merged
	}
	e := rec.Element
	e.Value = delta.Value()
	j.to.Append(kind, journal.ChangeOf(e))
}

// local records a change that stays on this node. Its value is not journaled, because it would
// reach peers after a restart. If the change was sent to peers as a removal, that tombstone is
// journaled. Otherwise the key is journaled as dropped.
func (j *journalWriter) local(rec *store.Record) {
	if hidden := rec.Hidden; hidden != nil && hidden.State == cache.Tombstone {
		journal.AppendVersioned(j.to, rec.SharedElement(), journal.NoFlush)
		return
	}
	j.merge.NoteMissing(rec.SharedStamp())
	j.dropped(rec.Key)
}

// stored records an element or tombstone that is stored in full, outside of a put.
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

// rangeRemoved records a removal of many keys. It must be called after the sweep, so that the
// record follows the records of all elements that were removed.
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

// changedInPlace records the new value of an entry that was written in place.
func (j *journalWriter) changedInPlace(e *store.Entry) {
	if j != nil {
		c := journal.PutOf(e, borrow.Lend(e.Bytes()))
		j.to.Append(journal.Stored, c)
		borrow.Revoke(c.Element.Value.Bytes)
	}
}
