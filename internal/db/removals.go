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
	before store.Entry // zero if the key was absent
	time   uint64      // of its stamp
}

// removalBatch are consecutive ones. An entry has its key, so only the names of absent keys are kept.
type removalBatch struct {
	all    chunkedList[removal]
	absent chunkedList[string]
}

const removalBytes = int(unsafe.Sizeof(removal{}))

// pendingRemoval is the state of a Write between Tx.prepareRemoval and Tx.add.
type pendingRemoval struct {
	active bool
	before store.Entry
}

// prepareRemoval precedes the removal of a key, and says what provides for its undo.
func (tx *Tx) prepareRemoval(w *Write) undoMode {
	if tx.changes.len < longTx {
		return saveWhole
	}
	if tx.keys.find(dbKey{w.db, w.key}) != nil {
		return saveWhole
	}
	tx.slot(w.key).Store(tx.open())
	w.removing = pendingRemoval{active: true}
	if !w.at.Absent() {
		w.removing.before = *w.at.Entry
	}
	return alreadySaved
}

func (tx *Tx) addToRemovals(w *Write) {
	r, to := removal{before: w.removing.before, time: w.change.Element.Stamp.Time}, tx.removalsFor(w)
	w.removing = pendingRemoval{}
	to.all.add(r)
	// Another host holds one record of each removal until it has them all. Here the records take the place of the
	// entry at the commit, if there is one.
	bytes := max(removalBytes, recordFraming+len(w.key))
	if r.wasAbsent() {
		to.absent.add(tx.keep(w.key))
		bytes += publishedBytes(w.key, "")
	} else {
		tx.freeing += bytes
	}
	tx.bytes += bytes
}

// removalsFor returns the list of the last change if a removal may join that, and else begins a change.
func (tx *Tx) removalsFor(w *Write) *removalBatch {
	c, last := &w.change, tx.changes.at(tx.changes.len-1)
	if last.removals != nil && last.db == w.db && last.caller == c.caller && last.note == c.note {
		return last.removals
	}
	held := heldChange{change: *c, db: w.db, removals: new(removalBatch)}
	held.Element.Key, held.note = "", tx.keep(c.note)
	tx.changes.add(held)
	tx.undos.add(undo{db: w.db, removals: held.removals})
	tx.bytes += changeBytes + undoBytes
	return held.removals
}

func (r *removal) wasAbsent() bool { return r.before == store.Entry{} }

// publishRemovals drops each value once it is published, so that the collector can make room for the records.
func (c *heldChange) publishRemovals() {
	absent := 0
	for i := range c.removals.all.len {
		r := c.removals.all.at(i)
		if r.wasAbsent() {
			c.Element.Key, c.found = *c.removals.absent.at(absent), false
			absent++
		} else {
			c.Element.Key, c.found = r.before.Key(), r.before.HasValue()
		}
		c.Element.Stamp.Time = r.time
		c.db.publish(&c.change)
		*r = removal{}
		c.db.table.Budget().Pace()
	}
}

// restoreRemovals drops each value once the table has a copy of it.
func (u *undo) restoreRemovals(now int64) {
	for i := u.removals.all.len - 1; i >= 0; i-- {
		r := u.removals.all.at(i)
		if !r.wasAbsent() {
			u.db.putBack(r.before.Key(), new(r.before.Record()), now)
		}
		*r = removal{}
		u.db.table.Budget().Pace()
	}
}
