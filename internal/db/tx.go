// SPDX-License-Identifier: Apache-2.0

package db

import (
	"iter"
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A Tx is the transaction that holds the gate, over any number of databases. It keeps what its writes would publish,
// and how to undo them. Commit or Rollback ends it, and the next write with Writer.InTx begins another.
//
// Mark and Touched may be called concurrently, and all else only by the holder of the gate.
type Tx struct {
	sequence atomic.Uint64       // odd while it has writes
	all      atomic.Uint64       // the last turn that has removed many keys
	byKey    [1024]atomic.Uint64 // the last turn that has written a key, by its hash

	keys    touchedKeys
	undos   chunkedList[undo]
	changes chunkedList[heldChange]
	sealed  int    // the changes before this one take no further write
	texts   []byte // has the short strings of the fields above
	bytes   int
	freeing int // the part of bytes that belongs to listed removals of values
}

// A heldChange may stand for several writes of its key.
type heldChange struct {
	change
	db     *DB
	joined []byte // has the value, once a further effect has been added; of a patch only the runs
	length int    // of the string after such a patch
	keys   int    // that a removal of everything has found
	bytes  int64

	removals *removalBatch // if it is not nil, the change stands for these
}

// What the parts of a Tx take of the heap, beside keys and values.
const (
	keyBytes        = 160
	undoBytes       = int(unsafe.Sizeof(undo{}))
	replacedBytes   = int(unsafe.Sizeof(absent)) // in the undo of a key that had a value
	changeBytes     = int(unsafe.Sizeof(heldChange{}))
	recordFraming   = 24
	publishedCopies = 3 // see publishedBytes
)

// publishedBytes estimates what a change takes beside itself: its value in the table, and its record in the log and in
// the queue for the disk. Those two share a long value, which another host has to receive in addition.
func publishedBytes(key, value string) int {
	if len(value) > changelog.PartSize {
		return len(value)
	}
	return publishedCopies*len(value) + 2*(recordFraming+len(key))
}

// Mark precedes a read that does not hold the gate. The Tx may be nil.
func (tx *Tx) Mark() uint64 {
	if tx == nil {
		return 0
	}
	return tx.sequence.Load() &^ 1
}

// TouchedAny follows such a read. If it reports true, the read may have seen a part of a transaction.
func (tx *Tx) TouchedAny(mark uint64) bool { return tx != nil && tx.sequence.Load() != mark }

// Touched is TouchedAny for the read of one key.
func (tx *Tx) Touched(mark uint64, key string) bool {
	return tx.TouchedAny(mark) && max(tx.slot(key).Load(), tx.all.Load()) > mark
}

func (tx *Tx) slot(key string) *atomic.Uint64 {
	return &tx.byKey[xxh3.HashString(key)%uint64(len(tx.byKey))]
}

// open returns the turn of the transaction, which it begins if necessary.
func (tx *Tx) open() (sequence uint64) {
	sequence = tx.sequence.Load()
	if sequence%2 == 0 {
		return tx.sequence.Add(1)
	}
	return sequence
}

// touch precedes a change of a key. Its result is valid until that of another key.
func (tx *Tx) touch(w *Write) *touchedKey {
	if t := tx.keys.find(dbKey{w.db, w.key}); t != nil {
		return t
	}
	tx.slot(w.key).Store(tx.open())
	tx.bytes += keyBytes
	return tx.keys.add(dbKey{w.db, tx.keep(w.key)})
}

func (tx *Tx) touchAll() { tx.all.Store(tx.open()) }

// keep returns a copy of a text that lasts until the end of the transaction.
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

// Bytes estimates the heap that the writes of the transaction take up to its commit.
func (tx *Tx) Bytes() int {
	if tx == nil {
		return 0
	}
	return tx.bytes
}

// RecordBytes estimates the part of Bytes that only the commit allocates. The records of removals do not count, since
// they take the place of the values that the commit frees.
func (tx *Tx) RecordBytes() int {
	if tx == nil {
		return 0
	}
	return (tx.bytes - tx.freeing) / 2
}

// add holds the change of a write back. Where it can it joins that to the last change of the key, so a series of
// increments keeps one value, and one of pushes is one record.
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
	if c.Element.Value.Form == changelog.FormCopy { // it names a version of its source
		tx.sealed = tx.changes.len
	}
}

// keepValue returns the value of a write's change in a form that lasts. It does not copy a long string that never changes.
func (tx *Tx) keepValue(w *Write) cache.Value {
	v := w.change.Element.Value
	if len(v.Bytes) > store.MaxPrivate && v.Form < changelog.FormOperations && !w.at.Entry.Private() {
		tx.bytes += len(v.Bytes)
		return v
	}
	v.Bytes = tx.keep(v.Bytes)
	return v
}

// join adds the change of a write to the one before it, if both are puts and one record can say what they have done.
func (tx *Tx) join(last *heldChange, w *Write) (joined bool) {
	next := &w.change
	was, v := &last.Element.Value, next.Element.Value
	if last.Op != cache.Put || next.Op != cache.Put || last.local || next.local {
		return false
	}
	follows := v.Form == was.Form && next.Replaced == last.Element.Stamp && len(was.Bytes)+len(last.joined)+len(v.Bytes) <= maxEdits
	switch {
	case v.Form == changelog.FormTTL:
	case v.Form < changelog.FormOperations:
		tx.bytes += publishedBytes("", v.Bytes) - publishedBytes("", was.Bytes) - len(was.Bytes) - len(last.joined)
		*was, last.joined = tx.keepValue(w), nil
	case v.Form == changelog.FormOperations && follows:
		last.joined = append(append(last.joined, was.Bytes...), v.Bytes[1:]...) // the first byte is the type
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

// addRemoval holds a removal of many keys back, and keeps what it has dropped.
func (tx *Tx) addRemoval(c heldChange, dropped iter.Seq[store.Record]) {
	tx.changes.add(c)
	tx.undos.add(undo{db: c.db, dropped: dropped})
	tx.sealed = tx.changes.len
	tx.bytes += changeBytes + undoBytes
}

// Commit publishes the changes. The Tx may be nil.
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
			at.db.lock(at.key, cache.Application).End() // a key may exceed that bound by itself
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
	case v.Form == changelog.FormPatch && v.Bytes == "": // joined is empty too if the patches have only added zeros
		v.Bytes = borrow.String(append(changelog.BeginPatch(nil, c.length), c.joined...))
	case c.joined != nil:
		v.Bytes = borrow.String(c.joined)
	}
	c.db.publish(&c.change)
}

// Rollback gives every key what it held before the transaction. The Tx may be nil.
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
		*u = undo{} // the table has a copy of its value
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

// end keeps the memory of a small transaction.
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
