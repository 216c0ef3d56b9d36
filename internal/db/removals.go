// SPDX-License-Identifier: Apache-2.0

package db

import (
	"unsafe"

	"lateral/internal/storage/store"
)

// A cache is cleared by a script or transaction that removes hundreds of thousands of keys, when memory is full. So in
// a long transaction consecutive removals share one change and one undo, and each takes a tenth of the usual memory.

// longTx is the number of changes from which that is done.
const longTx = 64

// A removal is the first write of its key in a transaction.
type removal struct {
	key    string
	before store.Entry // zero if the key was absent
	time   uint64      // of its stamp
}

const removalBytes = int(unsafe.Sizeof(removal{}))

// removing is the state of a Write between Tx.prepareRemoval and Tx.add.
type removing struct {
	active bool
	before store.Entry
}

// prepareRemoval precedes the removal of a key, and says what provides for its undo.
func (tx *Tx) prepareRemoval(w *Write) saving {
	if tx.changes.len < longTx {
		return saveWhole
	}
	if tx.keys.find(place{w.db, w.key}) != nil {
		return saveWhole
	}
	tx.slot(w.key).Store(tx.open())
	w.removing = removing{active: true}
	if !w.at.Absent() {
		w.removing.before = *w.at.Entry
	}
	return saved
}

func (tx *Tx) addToRemovals(w *Write) {
	r := removal{before: w.removing.before, time: w.change.Element.Stamp.Time}
	w.removing = removing{}
	if r.wasAbsent() {
		r.key = tx.keep(w.key)
	} else {
		r.key = r.before.Key()
	}
	tx.removalsFor(w).add(r)
	tx.bytes += r.bytes()
}

// bytes estimates what a removal takes beside the entry that it keeps. At the commit its two records take the place of
// that entry. Another host holds one record of each removal until it has them all.
func (r *removal) bytes() int {
	records := publishedBytes(r.key, "")
	beyondEntry := records
	if !r.wasAbsent() {
		beyondEntry = max(records-int(r.before.Size()), 0)
	}
	return max(removalBytes+beyondEntry, records/2)
}

// removalsFor returns the list of the last change if a removal may join that, and else begins a change.
func (tx *Tx) removalsFor(w *Write) *list[removal] {
	c, last := &w.change, tx.changes.at(tx.changes.len-1)
	if last.removals != nil && last.db == w.db && last.caller == c.caller && last.note == c.note {
		return last.removals
	}
	held := heldChange{change: *c, db: w.db, removals: new(list[removal])}
	held.Element.Key, held.note = "", tx.keep(c.note)
	tx.changes.add(held)
	tx.undos.add(undo{db: w.db, removals: held.removals})
	tx.bytes += changeBytes + undoBytes
	return held.removals
}

func (r *removal) wasAbsent() bool { return r.before == store.Entry{} }

// publishRemovals drops each value once it is published, so that the collector can make room for the records.
func (c *heldChange) publishRemovals() {
	for i := range c.removals.len {
		r := c.removals.at(i)
		c.Element.Key, c.Element.Stamp.Time = r.key, r.time
		c.found = !r.wasAbsent() && r.before.HasValue()
		c.db.publish(&c.change)
		*r = removal{}
		c.db.table.Budget().Pace()
	}
}

// restoreRemovals drops each value once the table has a copy of it.
func (u *undo) restoreRemovals(now int64) {
	for i := u.removals.len - 1; i >= 0; i-- {
		r, before := u.removals.at(i), &absent
		if !r.wasAbsent() {
			before = new(r.before.Record())
		}
		u.db.putBack(r.key, before, now)
		*r = removal{}
		u.db.table.Budget().Pace()
	}
}
