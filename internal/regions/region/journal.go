// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A journal gets the result or the effect of each change, whatever its origin, under the lock of the key's shard.
// Restore repeats the results without deciding anything, so it depends on neither time nor peers.
// Expiry and the purging of tombstones are left out, since they happen again.
//
// Snapshot reads while the region is written. Its records, followed by all records of the journal from
// before its beginning to beyond its end, give the region's state.

// A Journal copies what it needs of a change. Append must not block or call the region.
type Journal interface {
	Append(kind byte, c cache.Change)
}

// The kinds of records. They are stored: only append to this list.
const (
	recordStored   = iota + 1 // the key holds this value or tombstone
	recordMerged              // a delta of the live collection that the key holds
	recordRefilled            // a delta of an emptied collection, which may have been purged
	recordRange               // a removal of many keys
	recordDropped             // the key holds nothing; with a stamp, no version up to that
	recordTouched             // an access, at the time of the stamp
	recordEffect              // see changelog.IsEffect
)

// ChangesContent reports whether a kind of record is more than an access.
func ChangesContent(kind byte) bool { return kind != recordTouched }

// RemovesMany reports whether a kind of record concerns other keys than its own.
func RemovesMany(kind byte) bool { return kind == recordRange }

// A journal makes the records of a region. A nil one is that of a region without files.
type journal struct {
	to     Journal
	region string
	node   cache.NodeID
	merge  *merge.Layer // nil unless the region has local versions beside shared ones
}

// HasJournal reports whether the region is kept in files.
func (r *Region) HasJournal() bool { return r.journal != nil }

// written records what a write on the general path is about to store.
func (j *journal) written(w *store.Write, rec *store.Record) {
	if j == nil {
		return
	}
	if j.merge != nil && !rec.Shared {
		j.local(rec)
		return
	}
	members, delta := rec.Collection(), w.Merged
	if members != nil && members == w.Prev.Collection() {
		delta = members.Unchanged()
	}
	followsJournal := w.Prev.Shared || j.merge == nil
	if len(rec.Value.Bytes) > cache.MaxValue {
		return // the rewind of a clock has stored it again, and a snapshot follows
	}
	if members == nil || delta == nil || !followsJournal {
		appendVersioned(j.to, rec.Element, noFlush)
		return
	}
	kind := byte(recordRefilled)
	if w.Live {
		kind = recordMerged
	}
	e := rec.Element
	e.Value = delta.Value()
	j.to.Append(kind, changeOf(e))
}

// local records a change that stays on this node. It must not reach peers after a restart, so
// only the tombstone that it may have sent them is kept.
func (j *journal) local(rec *store.Record) {
	if hidden := rec.Hidden; hidden != nil && hidden.State == cache.Tombstone {
		appendVersioned(j.to, rec.SharedElement(), noFlush)
		return
	}
	j.merge.NoteMissing(rec.SharedStamp())
	j.dropped(rec.Key)
}

// stored records an element that is stored without a write.
func (j *journal) stored(rec *store.Record) {
	switch {
	case j == nil:
	case rec.State == cache.Forgotten:
		j.dropped(rec.Key)
	default:
		j.written(new(store.Write), rec)
	}
}

func (j *journal) dropped(key string) { j.removed(key, cache.Stamp{}) }

func (j *journal) removed(key string, upTo cache.Stamp) {
	if j != nil {
		j.to.Append(recordDropped, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: upTo}})
	}
}

// rangeRemoved follows the sweep, so that the records of all that it has removed come before it.
func (j *journal) rangeRemoved(op cache.Op, name string, stamp cache.Stamp) {
	if j != nil {
		j.to.Append(recordRange, removalOf(j.region, op, name, stamp))
	}
}

func (j *journal) touched(key string, at int64) {
	if j != nil {
		j.to.Append(recordTouched, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: cache.StampAt(at, j.node)}})
	}
}

// changedInPlace records a write in place. value is the entry's bytes, or an encoded delta.
func (j *journal) changedInPlace(e *store.Entry, value string) {
	if j == nil {
		return
	}
	kind := byte(recordStored)
	if e.Form() == cache.FormCollection {
		kind = recordMerged
	}
	c := entryChange(e, borrow.Lend(value))
	j.to.Append(kind, c)
	borrow.Revoke(c.Element.Value.Bytes)
}

// entryChange returns a live entry as a put of a value, without sharing the entry's own.
func entryChange(e *store.Entry, value string) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: e.Key(), Value: cache.Value{Bytes: value, Form: e.Form()},
		Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}}
}

func changeOf(e cache.Element) cache.Change {
	if e.State == cache.Tombstone {
		return cache.Change{Op: cache.Remove, Element: e}
	}
	return cache.Change{Op: cache.Put, Element: e}
}

// appendElement appends all of an element. A large one takes several records, and flush follows each.
func (r *Region) appendElement(to Journal, e cache.Element, flush func() error) (err error) {
	members, _ := e.Value.Held.(*collection.Collection)
	plain := members != nil && members.IsPlain()
	long := len(e.Value.Bytes) > cache.MaxValue || (len(e.Value.Bytes) > changelog.PartSize && r.Sequential())
	if !plain && !long {
		return appendVersioned(to, e, flush)
	}
	appendPart := func(part *cache.Change) bool {
		to.Append(recordEffect, *part)
		err = flush()
		return err == nil
	}
	c := changeOf(e)
	if long {
		changelog.Split(&c, appendPart)
		return err
	}
	for operations := range members.Operations(changelog.PartSize / 2) {
		c.Element.Value = cache.Value{Bytes: operations, Form: changelog.FormOperations}
		changelog.Split(&c, appendPart)
		if err != nil {
			break
		}
		c.Replaced = e.Stamp
	}
	return err
}

// appendPaced is appendElement for a pass, beside which writes go on. The caller has locked no shard.
func (r *Region) appendPaced(to Journal, e cache.Element, flush func() error) error {
	if e.Value.Size() <= changelog.PartSize {
		return r.appendElement(to, e, flush)
	}
	budget := r.mem.Budget()
	budget.Pin()
	defer budget.Unpin()
	return r.appendElement(to, e, func() error {
		budget.Allocated(changelog.PartSize)
		budget.Pace()
		return flush()
	})
}

func noFlush() error { return nil }

// appendVersioned is appendElement without effects.
func appendVersioned(to Journal, e cache.Element, flush func() error) error {
	if !store.IsCollection(&e.Value) {
		to.Append(recordStored, changeOf(e))
		return flush()
	}
	return appendVersionedParts(to, e, flush)
}

// appendVersionedParts is apart because its loop moves the arguments to the heap.
func appendVersionedParts(to Journal, e cache.Element, flush func() error) error {
	kind := byte(recordStored)
	for part := range collection.PartsOf(e.Value, journalPart) {
		e.Value = part.Encoded()
		to.Append(kind, changeOf(e))
		kind = recordRefilled
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// journalPart bounds the memory that the encoding of a collection takes.
const journalPart = 1 << 20

// Snapshot appends all that the region holds, with or without its tombstones. It calls flush often, while
// it holds no lock, and ends at its first error.
func (r *Region) Snapshot(to Journal, tombstones bool, flush func() error) error {
	for _, e := range r.merge.Ranges() {
		op, name, _ := cache.SplitFloor(e.Key)
		to.Append(recordRange, r.aux.removal(op, name, e.Stamp))
	}
	var others []cache.Element
	visit := func(e *store.Entry) { others = r.snapshotEntry(e, to, others) }
	return r.mem.Walk(visit, func() error {
		for _, e := range others {
			if e.State != cache.Live && (e.State != cache.Tombstone || !tombstones) {
				continue
			}
			if err := r.appendPaced(to, e, flush); err != nil {
				return err
			}
		}
		others = others[:0]
		return flush()
	})
}

// snapshotEntry appends a short value at once, and returns anything else among others.
func (r *Region) snapshotEntry(e *store.Entry, to Journal, others []cache.Element) []cache.Element {
	if r.mode.Replicated() && !e.IsShared() && e.Hidden() == nil {
		return others
	}
	ordinary := e.HasValue() && e.Form() != cache.FormCollection && e.Hidden() == nil
	if ordinary && e.Size() <= store.MaxPrivate {
		to.Append(recordStored, entryChange(e, e.Bytes()))
		return others
	}
	rec := e.Record()
	return append(others, rec.SharedElement())
}
