// SPDX-License-Identifier: Apache-2.0

package db

import (
	"iter"
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A Tx is the state of the transaction that holds the command lock. It may span any number of
// databases. It holds back the changes that its writes would publish, and records how to undo them.
// Commit or Rollback ends the transaction, and the next write with Writer.InTx begins a new one.
//
// Mark, Touched and TouchedAny may be called concurrently. All other methods require the command
// lock.
type Tx struct {
	// These counters let readers without the command lock detect a concurrent transaction, like a
	// seqlock. sequence is incremented at a transaction's first write and at its end, so it is odd
	// while there are uncommitted writes.
	sequence atomic.Uint64
	all      atomic.Uint64 // sequence number of the last transaction that removed many keys
	// byKey holds, for each hash slot, the sequence number of the last transaction that wrote a key
	// in that slot.
	byKey [1024]atomic.Uint64

	keys    touchedKeys
	undos   chunkedList[undo]
	changes chunkedList[heldChange]
	sealed  int    // later writes must not be merged into changes before this index
	texts   []byte // backing memory for the short strings in the fields above
	// bytes is the estimated heap size of the transaction; see Bytes.
	bytes int
	// freeing is the part of the estimate that belongs to batched removals, whose values the commit
	// frees.
	freeing int
}

// A heldChange is a change that waits for the commit. It may combine several writes of its key.
type heldChange struct {
	change
	db *DB
	// joined holds the merged partial updates, once there are several. For string patches it leaves
	// out the length header.
	joined []byte
	length int // length of the string after the merged patches
	// keys and bytes are set for a removal of all keys. They hold the size of the database before
	// it.
	keys  int
	bytes int64

	removals *removalBatch // if not nil, the change represents this batch of removals
}

// Estimated heap sizes in bytes of the parts of a Tx, not counting keys and values.
const (
	keyBytes        = 160
	undoBytes       = int(unsafe.Sizeof(undo{}))
	replacedBytes   = int(unsafe.Sizeof(absent)) // extra cost of saving the old record of a key that had a value
	changeBytes     = int(unsafe.Sizeof(heldChange{}))
	recordFraming   = 24
	publishedCopies = 3 // a value is held in the table, the log and the disk queue
)

// publishedBytes estimates the memory that a change needs in addition to its heldChange: the value
// in the table, and a record in both the log and the disk queue. The log and the disk queue share a
// long value with the table, but a replica needs memory to receive it.
func publishedBytes(key, value string) int {
	if len(value) > changelog.PartSize {
		return len(value)
	}
	return publishedCopies*len(value) + 2*(recordFraming+len(key))
}

// Mark must be called before a read that does not hold the command lock. Pass the result to Touched
// or TouchedAny after the read. tx may be nil.
func (tx *Tx) Mark() uint64 {
	if tx == nil {
		return 0
	}
	return tx.sequence.Load() &^ 1
}

// TouchedAny reports whether a transaction has had uncommitted writes since mark was taken. If so,
// the read may have seen part of that transaction.
func (tx *Tx) TouchedAny(mark uint64) bool { return tx != nil && tx.sequence.Load() != mark }

// Touched reports whether a transaction may have had an uncommitted write to key since mark was
// taken.
func (tx *Tx) Touched(mark uint64, key string) bool {
	return tx.TouchedAny(mark) && max(tx.slot(key).Load(), tx.all.Load()) > mark
}

func (tx *Tx) slot(key string) *atomic.Uint64 {
	return &tx.byKey[xxh3.HashString(key)%uint64(len(tx.byKey))]
}

// open begins the transaction if necessary, and returns its sequence number.
func (tx *Tx) open() (sequence uint64) {
	sequence = tx.sequence.Load()
	if sequence%2 == 0 {
		return tx.sequence.Add(1)
	}
	return sequence
}

// touch must be called before a key is changed. It makes the write visible to Touched, and returns
// the key's bookkeeping, which is valid until another key is touched.
func (tx *Tx) touch(w *Write) *touchedKey {
	if t := tx.keys.find(dbKey{w.db, w.key}); t != nil {
		return t
	}
	tx.slot(w.key).Store(tx.open())
	tx.bytes += keyBytes
	return tx.keys.add(dbKey{w.db, tx.keep(w.key)})
}

func (tx *Tx) touchAll() { tx.all.Store(tx.open()) }

// keep returns a copy of text that stays valid until the transaction ends.
func (tx *Tx) keep(text string) string {
	if tx.texts == nil {
		tx.texts = make([]byte, 0, 16<<10)
	}
	tx.bytes += len(text)
	from := len(tx.texts)
	if len(text) > cap(tx.texts)-from {
		return strings.Clone(text)
	}
	tx.texts = append(tx.texts, text...)
	return borrow.String(tx.texts[from:])
}

// HasWrites reports whether Commit would publish anything.
func (tx *Tx) HasWrites() bool { return tx != nil && tx.changes.len > 0 }

// Bytes estimates the heap memory that the transaction's writes need, up to and including the
// commit.
func (tx *Tx) Bytes() int {
	if tx == nil {
		return 0
	}
	return tx.bytes
}

// RecordBytes estimates the part of Bytes that is not allocated until the commit. Records of
// batched removals do not count, because they replace the values that the commit frees.
func (tx *Tx) RecordBytes() int {
	if tx == nil {
		return 0
	}
	return (tx.bytes - tx.freeing) / 2
}

// add holds back the change of a write until the commit. Where possible it merges the change into
// the key's previous one, so that a series of increments keeps one value, and a series of pushes
// becomes one record.
func (tx *Tx) add(w *Write) {
	if w.removing.active {
		tx.addToRemovals(w)
		return
	}
	t, c := tx.touch(w), &w.change
	if t.last > tx.sealed && !w.by.Named {
		joined := tx.join(tx.changes.at(t.last-1), w)
		if joined {
			return
		}
	}
	held := heldChange{change: *c, db: w.db}
	held.Element.Key, held.note, held.Element.Value = t.key, tx.keep(c.note), tx.keepValue(w)
	tx.changes.add(held)
	tx.bytes += changeBytes + publishedBytes(t.key, held.Element.Value.Bytes)
	t.last = tx.changes.len
	// A copy of a key refers to a specific version of its source, so later writes must not be
	// merged into the changes before it.
	if c.Element.Value.Form == changelog.FormCopy {
		tx.sealed = tx.changes.len
	}
}

// keepValue returns the value of w's change in a form that stays valid until the commit. It copies
// the value, unless that is a long immutable string.
func (tx *Tx) keepValue(w *Write) cache.Value {
	v := w.change.Element.Value
	if len(v.Bytes) > store.MaxPrivate && v.Form < changelog.FormOperations && !w.at.Entry.Private() {
		tx.bytes += len(v.Bytes)
		return v
	}
	v.Bytes = tx.keep(v.Bytes)
	return v
}

// join merges w's change into last, the key's previous change, and reports whether it did. That is
// possible if both are puts and a single record can describe their combined result.
func (tx *Tx) join(last *heldChange, w *Write) (joined bool) {
	next := &w.change
	was, v := &last.Element.Value, next.Element.Value
	if last.Op != cache.Put || next.Op != cache.Put || last.local || next.local {
		return false
	}
	follows := v.Form == was.Form && next.Replaced == last.Element.Stamp && len(was.Bytes)+len(last.joined)+len(v.Bytes) <= maxEdits
	// A TTL change only updates the attributes below, and a whole value replaces the earlier one.
	// Consecutive partial updates of the same kind are concatenated.
	switch {
	case v.Form == changelog.FormTTL:
	case v.Form < changelog.FormOperations:
		tx.bytes += publishedBytes("", v.Bytes) - publishedBytes("", was.Bytes) - len(was.Bytes) - len(last.joined)
		*was, last.joined = tx.keepValue(w), nil
	case v.Form == changelog.FormOperations && follows:
		last.joined = append(append(last.joined, was.Bytes...), v.Bytes[1:]...) // skip the first byte, which is the collection's type
		was.Bytes = ""
		tx.bytes += (1 + publishedCopies) * len(v.Bytes)
	case v.Form == changelog.FormPatch && follows:
		last.joined = append(append(last.joined, changelog.RunsOf(was.Bytes)...), changelog.RunsOf(v.Bytes)...)
		was.Bytes, last.length = "", len(w.at.Entry.Bytes())
		tx.bytes += (1 + publishedCopies) * len(v.Bytes)
	default:
		return false
	}
	last.Element.Attr, last.Element.Stamp, last.Element.Accessed = next.Element.Attr, next.Element.Stamp, next.Element.Accessed
	last.written, last.maxInterest = next.written, next.maxInterest
	return true
}

// addRemoval holds back a removal of many keys, and keeps the dropped entries for its undo.
func (tx *Tx) addRemoval(c heldChange, dropped iter.Seq[store.Record]) {
	tx.changes.add(c)
	tx.undos.add(undo{db: c.db, dropped: dropped})
	tx.sealed = tx.changes.len
	tx.bytes += changeBytes + undoBytes
}

// Commit publishes the held changes and ends the transaction. tx may be nil.
func (tx *Tx) Commit() {
	if tx == nil {
		return
	}
	for i := range tx.changes.len {
		c := tx.changes.at(i)
		c.publish()
		if i >= longTx {
			c.db.table.Budget().Pace()
		}
	}
	for i := range tx.keys.all.len {
		if at := tx.keys.all.at(i); at.db.table.BoundsBytes() {
			// Lock and release the key, so that End evicts it if it alone exceeds the table's byte
			// limit. End skips that check during a transaction.
			at.db.lock(at.key, cache.Application).End()
		}
	}
	tx.end()
}

func (c *heldChange) publish() {
	switch v := &c.Element.Value; {
	case c.removals != nil:
		c.publishRemovals()
		return
	case c.Op == cache.RemoveAll:
		defer c.db.config.Flushing(c.keys, c.bytes)(c.Element.Stamp)
	// Merged patches. joined may be empty, if the patches only appended zeros.
	case v.Form == changelog.FormPatch && v.Bytes == "":
		v.Bytes = borrow.String(append(changelog.BeginPatch(nil, c.length), c.joined...))
	case c.joined != nil:
		v.Bytes = borrow.String(c.joined)
	}
	c.db.publish(&c.change)
}

// Rollback restores every written key to its state before the transaction, and ends the
// transaction. tx may be nil.
func (tx *Tx) Rollback(now int64) {
	if tx == nil {
		return
	}
	for i := tx.undos.len - 1; i >= 0; i-- {
		u := tx.undos.at(i)
		u.run(now)
		if i >= longTx {
			u.db.table.Budget().Pace()
		}
		*u = undo{} // Release the saved value, of which the table has a copy.
	}
	if tx.keys.all.len >= longTx {
		tx.shrinkTables()
	}
	tx.end()
}

func (tx *Tx) shrinkTables() {
	written := map[*DB]int{}
	for i := range tx.keys.all.len {
		written[tx.keys.all.at(i).db]++
	}
	for d, keys := range written {
		d.table.Shrink(keys)
	}
}

// end resets the Tx for the next transaction. It keeps the memory of a small transaction for reuse.
func (tx *Tx) end() {
	const small = 64
	if tx.sequence.Load()%2 == 0 {
		return
	}
	tx.sequence.Add(1)
	tx.keys.reset(small)
	tx.undos.reset(small)
	tx.changes.reset(small)
	borrow.Release(tx.texts)
	tx.texts = tx.texts[:0]
	tx.sealed, tx.bytes, tx.freeing = 0, 0, 0
}
