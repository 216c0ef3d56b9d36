// SPDX-License-Identifier: Apache-2.0

package db

import (
	"unsafe"

	"lateral/internal/storage/store"
)

// Applications clear a cache with a script or transaction that removes hundreds of thousands of
// keys, often when memory is full. To keep that cheap, consecutive removals in a long transaction
// share one held change and one undo. Each removal then takes a tenth of the usual memory.

// longTx is the number of changes from which a transaction counts as long, and batches its
// removals.
const longTx = 64

// A removal is one entry of a removalBatch. It is always the first write of its key in the
// transaction.
type removal struct {
	before store.Entry // zero if the key was absent
	time   uint64      // the time of the removal's stamp
}

// A removalBatch holds consecutive removals. An entry contains its own key, so only the names of
// absent keys are stored separately, in absent.
type removalBatch struct {
	all    chunkedList[removal]
	absent chunkedList[string]
}

const removalBytes = int(unsafe.Sizeof(removal{}))

// pendingRemoval carries the removed entry from Tx.prepareRemoval to Tx.add.
type pendingRemoval struct {
	active bool
	before store.Entry
}

// prepareRemoval is called before a transaction removes a key. It returns alreadySaved if the
// removal will be batched, and saveWhole if it needs an ordinary undo.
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

// addToRemovals adds the Write's removal to the current batch, and accounts for its memory.
func (tx *Tx) addToRemovals(w *Write) {
	r, to := removal{before: w.removing.before, time: w.change.Element.Stamp.Time}, tx.removalsFor(w)
	w.removing = pendingRemoval{}
	to.all.add(r)
	// Account for the log record too, because a replica holds one record per removal until it has
	// received the whole transaction. If the key existed, the commit on this host frees its entry
	// while allocating the record, so those bytes are also counted in freeing.
	bytes := max(removalBytes, recordFraming+len(w.key))
	if r.wasAbsent() {
		to.absent.add(tx.keep(w.key))
		bytes += publishedBytes(w.key, "")
	} else {
		tx.freeing += bytes
	}
	tx.bytes += bytes
}

// removalsFor returns the batch that w's removal belongs in: that of the last change if it is
// compatible, and otherwise a new one.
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

// publishRemovals publishes the removals of a batch. It releases each removed value right after
// publishing, so that the garbage collector can free memory for the records.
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

// restoreRemovals undoes the removals of a batch, in reverse order. It releases each saved value as
// soon as the table has a copy.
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
