// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/mutant"
	"lateral/internal/store/collection"
)

// A journal gets the result of each change, whatever its origin, under the lock of the key's shard.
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
	recordDropped             // the key holds nothing
	recordTouched             // an access, at the time of the stamp
)

// journalWrite records what a write on the general path is about to store.
func (r *Region) journalWrite(w *write, rec *record) {
	if r.journal == nil {
		return
	}
	if r.mode.Replicated() && !rec.shared {
		r.journalLocal(rec)
		return
	}
	members, delta := rec.collection(), w.merged
	if members != nil && members == w.prev.collection() {
		delta = members.Unchanged()
	}
	followsJournal := w.prev.shared || !r.mode.Replicated()
	if members == nil || delta == nil || !followsJournal {
		appendElement(r.journal, rec.Element)
		return
	}
	kind := byte(recordRefilled)
	if w.live {
		kind = recordMerged
	}
	e := rec.Element
	e.Value = delta.Value()
	r.journal.Append(kind, changeOf(e))
}

// journalLocal records a change that stays on this node. It must not reach peers after a restart, so
// only the tombstone that it may have sent them is kept.
func (r *Region) journalLocal(rec *record) {
	if hidden := rec.hidden; hidden != nil && hidden.state == cache.Tombstone {
		appendElement(r.journal, rec.sharedElement())
		return
	}
	storeMax(&r.evicted, rec.sharedStamp().Time)
	r.journalDrop(rec.Key)
}

// journalStore records an element that is stored without a write.
func (r *Region) journalStore(rec *record) {
	switch {
	case r.journal == nil:
	case rec.State == cache.Forgotten:
		r.journalDrop(rec.Key)
	default:
		r.journalWrite(new(write), rec)
	}
}

func (r *Region) journalDrop(key string) {
	if r.journal != nil && !mutant.Off(mutant.JournalHasEvictions) {
		r.journal.Append(recordDropped, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key}})
	}
}

// journalRange follows the sweep, so that the records of all that it has removed come before it.
func (r *Region) journalRange(op cache.Op, name string, stamp cache.Stamp) {
	if r.journal != nil {
		r.journal.Append(recordRange, r.removal(op, name, stamp))
	}
}

func (r *Region) journalTouch(key string, at int64) {
	if r.journal != nil {
		r.journal.Append(recordTouched, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: cache.StampAt(at, r.clock.Node)}})
	}
}

// journalEntry records a write in place. value is the entry's bytes, or an encoded delta.
func (r *Region) journalEntry(e *entry, value string) {
	if r.journal == nil {
		return
	}
	kind := byte(recordStored)
	if e.form == cache.FormCollection {
		kind = recordMerged
	}
	c := e.change(borrow.Lend(value))
	r.journal.Append(kind, c)
	borrow.Revoke(c.Element.Value.Bytes)
}

// change returns a live entry as a put of a value, without sharing the entry's own.
func (e *entry) change(value string) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: e.key(), Value: cache.Value{Bytes: value, Form: e.form},
		Attr: e.attr, Stamp: e.stamp(), Accessed: e.lastAccess()}}
}

func changeOf(e cache.Element) cache.Change {
	if e.State == cache.Tombstone {
		return cache.Change{Op: cache.Remove, Element: e}
	}
	return cache.Change{Op: cache.Put, Element: e}
}

// appendElement appends all of an element; a large collection takes several records.
func appendElement(to Journal, e cache.Element) {
	if !isCollection(&e.Value) {
		to.Append(recordStored, changeOf(e))
		return
	}
	kind := byte(recordStored)
	for part := range collection.PartsOf(e.Value, journalPart) {
		e.Value = part.Encoded()
		to.Append(kind, changeOf(e))
		kind = recordRefilled
	}
}

const (
	// journalPart bounds the memory that the encoding of a collection takes.
	journalPart = 1 << 20
	// Snapshot locks a shard for so many entries at a time, and copies values of up to so many bytes under the lock.
	snapshotSlots    = 256
	snapshotMaxBytes = maxPrivate
)

// Snapshot appends all that the region holds, with or without its tombstones. It calls flush often, while
// it holds no lock, and ends at its first error.
func (r *Region) Snapshot(to Journal, tombstones bool, flush func() error) error {
	for _, e := range r.ranges.elements() {
		op, name, _ := cache.SplitFloor(e.Key)
		to.Append(recordRange, r.removal(op, name, e.Stamp))
	}
	for i := range r.mem.shards {
		if err := r.snapshotShard(&r.mem.shards[i], to, tombstones, flush); err != nil {
			return err
		}
	}
	return nil
}

func (r *Region) snapshotShard(s *shard, to Journal, tombstones bool, flush func() error) error {
	s.passes.Add(1)
	defer s.passes.Add(-1)
	var others []cache.Element
	for from, more := uint32(0), true; more; from += snapshotSlots {
		others = others[:0]
		s.rlock()
		for slot := from; slot < min(from+snapshotSlots, s.used); slot++ {
			others = r.snapshotEntry(s.at(slot), to, others)
		}
		more = from+snapshotSlots < s.used
		s.mu.RUnlock()
		for _, e := range others {
			if e.State == cache.Live || (e.State == cache.Tombstone && tombstones) {
				appendElement(to, e)
			}
			if err := flush(); err != nil {
				return err
			}
		}
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// snapshotEntry appends a short value at once, and returns anything else among others.
func (r *Region) snapshotEntry(e *entry, to Journal, others []cache.Element) []cache.Element {
	if e.free() || e.state == evictedMarker {
		return others
	}
	if r.mode.Replicated() && !e.shared && e.hidden() == nil {
		return others
	}
	ordinary := e.state == cache.Live && e.form != cache.FormCollection && e.hidden() == nil
	if ordinary && e.dataLen() <= snapshotMaxBytes {
		to.Append(recordStored, e.change(e.bytes()))
		return others
	}
	rec := e.record()
	return append(others, rec.sharedElement())
}
