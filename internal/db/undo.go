// SPDX-License-Identifier: Apache-2.0

package db

import (
	"iter"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An undo takes back a write of a transaction. It costs by the change: keeping the old value would make the write
// copy a long string, or the path to a member. It has one of four forms: all that a key held; the entries that a
// removal of many has dropped; those of consecutive removals; or an inverse effect, with the stamp and the lifetime of before.
type undo struct {
	db  *DB
	key string

	whole    *store.Record // without a key if that was absent
	dropped  iter.Seq[store.Record]
	removals *removalBatch

	form    cache.Form
	inverse string
	attr    *cache.Attributes
	stamp   cache.Stamp
}

// A undoMode says how Write.beginChange provides for the undo.
type undoMode bool

const (
	saveWhole    undoMode = true
	alreadySaved undoMode = false // the caller has
)

var absent store.Record

// maxInverse is the size of the largest inverse of an edit.
const maxInverse = 32 << 10

// saveWhole precedes a write that replaces or removes the value.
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

// saveIfDue precedes a change of a part of the value, and reports whether that needs an inverse. Once the inverses of a
// key are larger than its value, it keeps the value in place of further ones.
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

// saveInverse precedes an edit, and reports false if that takes too much away.
func (w *Write) saveInverse(edit *collection.Edit) (ok bool) {
	w.scratch, ok = edit.AppendInverse(w.scratch[:0], maxInverse)
	if ok {
		w.keepInverse(changelog.FormOperations, w.scratch)
	}
	return ok
}

// saveSpans precedes a patch.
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

// saveText precedes a new Text. A short one is copied, because an entry whose value is kept cannot be changed in place.
func (w *Write) saveText() {
	if !w.by.InTx {
		return
	}
	first := w.db.config.Tx.touch(w).inverses == 0 // a series of increments would keep an inverse of each
	if length := len(w.at.Entry.Bytes()); first && length > 0 && length < minPatched {
		w.saveSpans(length, []store.Span{{Length: length}})
	} else {
		w.saveWhole()
	}
}

// saveTTL precedes a new lifetime.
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

// invert leaves a key alone that a write outside the log has replaced meanwhile.
func (u *undo) invert(now int64) {
	w := u.db.lock(u.key, cache.Application)
	defer w.unlock()
	defer w.noteVersion()
	text, isText := w.Text()
	switch {
	case u.form == changelog.FormTTL && w.at.Live():
	case u.form == changelog.FormOperations && w.heldByAllReplicas() && w.at.HoldsPlain():
		members := w.at.OwnCollection()
		members.Replay(u.inverse) // it fails only for another type, and then changes nothing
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
