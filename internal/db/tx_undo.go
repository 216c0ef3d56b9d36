// SPDX-License-Identifier: Apache-2.0

package db

import (
	"iter"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An undo reverts a write of a transaction. Where possible it stores only the inverse of the
// change, because keeping the old value would force the write to copy a long string, or the tree
// path to a member.
//
// An undo has one of four forms:
//
//   - whole: the key's complete old record.
//   - dropped: the entries deleted by a removal of many keys.
//   - removals: the entries deleted by a batch of consecutive removals.
//   - form and inverse: an inverse effect, with the previous attributes and stamp.
type undo struct {
	db  *DB
	key string

	whole    *store.Record // points to absent if the key did not exist
	dropped  iter.Seq[store.Record]
	removals *removalBatch

	form    cache.Form
	inverse string
	attr    *cache.Attributes
	stamp   cache.Stamp
}

// An undoMode tells Write.beginChange whether it has to save the key's value for undo.
type undoMode bool

const (
	saveWhole    undoMode = true
	alreadySaved undoMode = false // the caller has recorded the undo
)

var absent store.Record

// maxInverse is the maximum size in bytes of the operations that undo one collection edit.
const maxInverse = 32 << 10

// saveWhole saves the key's whole record for undo, before a write that replaces or removes the
// value. It does nothing outside a transaction, or if the record is already saved.
func (w *Write) saveWhole() {
	if !w.by.InTx {
		return
	}
	tx := w.db.config.Tx
	t := tx.touch(w)
	if t.whole {
		return
	}
	u := undo{db: w.db, key: t.key, whole: &absent}
	if !w.at.Absent() {
		u.whole = new(w.at.Entry.Record())
		tx.bytes += replacedBytes
	}
	tx.undos.add(u)
	tx.bytes += undoBytes
	t.whole = true
}

// saveIfDue is called before part of a value is changed, and reports whether the caller must record
// how to undo that change. Once the key's undo records are larger than both its value and
// maxInverse, it saves the whole value instead, and no more records are needed.
func (w *Write) saveIfDue() (needsInverse bool) {
	if !w.by.InTx {
		return false
	}
	tx := w.db.config.Tx
	t := tx.touch(w)
	if t.inverses > max(int(w.at.Entry.Size()), maxInverse) {
		w.saveWhole()
		return false
	}
	return !t.whole
}

func (w *Write) keepInverse(form cache.Form, inverse []byte) {
	tx, e := w.db.config.Tx, w.at.Entry
	t := tx.touch(w)
	tx.undos.add(undo{db: w.db, key: t.key, form: form, inverse: tx.keep(borrow.String(inverse)), attr: w.entryAttributes(), stamp: e.Stamp()})
	tx.bytes += undoBytes
	t.inverses += undoBytes + len(inverse)
}

// saveInverse records the operations that undo a collection edit, before the edit is performed. It
// returns false if they would exceed maxInverse.
func (w *Write) saveInverse(edit *collection.Edit) (ok bool) {
	w.scratch, ok = edit.AppendInverse(w.scratch[:0], maxInverse)
	if ok {
		w.keepInverse(changelog.FormOperations, w.scratch)
	}
	return ok
}

// saveSpans records the undo for a patch: the old bytes of the spans, or the whole value if spans
// is nil.
func (w *Write) saveSpans(length int, spans []store.Span) {
	if spans == nil {
		w.saveWhole()
		return
	}
	needsInverse := w.saveIfDue()
	if needsInverse {
		old := w.at.Entry.Bytes()
		w.scratch = appendSpans(changelog.BeginPatch(w.scratch[:0], len(old)), old, length, spans)
		w.keepInverse(changelog.FormPatch, w.scratch)
	}
}

// saveText records the undo for replacing a string. A short string is copied, because saving the
// whole record would prevent changing the entry in place.
func (w *Write) saveText() {
	if !w.by.InTx {
		return
	}
	// Copy the old bytes only for the first write. A later write saves the whole record once, so
	// that a series of increments does not add one undo each.
	first := w.db.config.Tx.touch(w).inverses == 0
	if length := len(w.at.Entry.Bytes()); first && length > 0 && length < minPatched {
		w.saveSpans(length, []store.Span{{Length: length}})
	} else {
		w.saveWhole()
	}
}

// saveTTL records the undo for a TTL change.
func (w *Write) saveTTL() {
	needsInverse := w.saveIfDue()
	if needsInverse {
		w.keepInverse(changelog.FormTTL, nil)
	}
}

func (u *undo) run(now int64) {
	switch {
	case u.removals != nil:
		u.restoreRemovals(now)
	case u.dropped != nil:
		for rec := range u.dropped {
			u.db.putBack(rec.Key, &rec, now)
		}
	case u.whole != nil:
		u.db.putBack(u.key, u.whole, now)
	default:
		u.invert(now)
	}
}

func (d *DB) putBack(key string, rec *store.Record, now int64) {
	w := d.lock(key, cache.Application)
	defer w.unlock()
	defer w.noteVersion()
	if rec == &absent {
		w.at.Drop()
	} else {
		w.at.Put(rec, now)
	}
}

// invert undoes a partial update, and restores the key's stamp and attributes. It leaves the key
// alone if a write that bypasses the log has replaced it meanwhile.
func (u *undo) invert(now int64) {
	w := u.db.lock(u.key, cache.Application)
	defer w.unlock()
	defer w.noteVersion()
	text, isText := w.Text()
	switch {
	case u.form == changelog.FormTTL && w.at.Live():
	case u.form == changelog.FormOperations && w.heldByAllReplicas() && w.at.HoldsPlain():
		members := w.at.OwnCollection()
		members.Replay(u.inverse) // Replay fails only if the type differs, and then changes nothing.
		members.Restamp(u.stamp)
		w.at.CollectionChanged()
	case u.form == changelog.FormPatch && isText:
		length := changelog.LengthOf(u.inverse)
		if length < len(text) {
			w.at.Truncate(length)
		}
		w.at.PatchBytes(length, func(b []byte) bool {
			changelog.ApplyPatch(b, u.inverse)
			return true
		})
	default:
		return
	}
	w.at.Restamp(u.stamp, w.at.Entry.LastAccess(), now)
	w.at.SetAttr(u.attr)
}
