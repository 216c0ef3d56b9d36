// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An Editor changes one collection in place, and holds the lock of its shard until Close. All its
// edits share one lookup, one update of the digest and one record in the log. It is a part of the
// shard's scratch, so it must not be used after Close.
type Editor struct {
	update
	edit     collection.Edit // reused by each call of Edit
	edits    uint64          // calls of Edit that returned true
	changes  uint64          // of these, those that changed a member; from the first on, a write is begun
	stamp    cache.Stamp     // of the last change; the entry gets it in Close
	checksum uint64          // of the collection when the editor was opened, as the digest counts it
	encoded  []byte          // all changes as one delta, or as operations; empty without peers and journal
}

// maxEncoded is the size of its changes from which an Editor takes no more. It bounds the buffer
// that the shard keeps, and for how long that is locked.
const maxEncoded = 16 << 10

// OpenEditor returns nil unless the key holds a collection that can be changed in place. It does
// not keep the key.
func (r *Region) OpenEditor(now int64, key string, more bool) *Editor {
	var u update
	locked := u.begin(r, now, key, more)
	if !locked {
		return nil
	}
	if !u.canEdit() {
		u.end(false)
		return nil
	}
	return u.editor()
}

// editor hands the update over to the shard's Editor.
func (u *update) editor() *Editor {
	c := u.OwnCollection()
	ed := &u.scratch().editor
	ed.update = *u
	ed.edits, ed.changes = 0, 0
	ed.checksum = c.Checksum()
	return ed
}

// Collection returns the collection, for prefetching. The caller must not keep it beyond Close, nor
// a value beyond the next Edit.
func (ed *Editor) Collection() *collection.Collection { return ed.Cursor.Collection() }

// Edit changes the collection as f says; see collection.Edit.Run for what f may keep. It returns
// false, having changed nothing, if f does or the change needs the general path.
func (ed *Editor) Edit(kind collection.Kind, f func(*collection.Edit) bool) bool {
	c, edit := ed.Collection(), &ed.edit
	if c.Kind() != kind {
		return false // the caller answers with an error, or replaces the key
	}
	if len(ed.encoded) >= maxEncoded {
		return false
	}
	edit.Begin(c)
	ok := edit.Run(f)
	if !ok {
		return false
	}
	if edit.Len() == 0 {
		return false // an emptied collection becomes a tombstone
	}
	if !ed.fits(len(ed.Entry.Key()) + c.Size() + edit.Size() + len(ed.encoded)) {
		return false // the sum bounds both the collection and the record in the log
	}
	if edit.Size() > cache.MaxValue {
		return false // the general path knows the limit of one change
	}
	ed.edits++
	if edit.Changed() {
		ed.apply(c)
	}
	return true
}

// apply gives the current edit a stamp, merges it into the collection and encodes it for peers.
func (ed *Editor) apply(c *collection.Collection) {
	first := ed.changes == 0
	ed.changes++
	if first {
		ed.stamp = ed.nextStamp()
	} else if !c.IsPlain() {
		ed.stamp = ed.region.clock.Next(ed.now)
	}
	if c.IsPlain() {
		c.Perform(&ed.edit)
		c.Restamp(ed.stamp)
		if ed.Entry.IsShared() || ed.region.journal != nil {
			ed.encoded = ed.edit.AppendOperations(ed.encoded)
		}
		return
	}
	ed.region.collisions.NoteDependent(ed.hash, ed.edit.Dependency(), ed.Entry.Stamp(), ed.stamp)
	delta := ed.edit.Commit(c, ed.stamp, 0)
	ed.region.members.Apply(c, delta, ed.stamp.Time)
	if !ed.Entry.IsShared() && ed.region.journal == nil {
		return
	}
	if first {
		ed.encoded = delta.Append(ed.encoded)
	} else {
		ed.encoded = delta.AppendMembers(ed.encoded) // no edit in place changes the header
	}
}

// Close publishes the changes, unlocks the shard and reports whether there were any.
func (ed *Editor) Close() (changed bool) {
	u := ed.update // a copy: the editor belongs to the shard's next writer once that is unlocked
	u.CountEdits(ed.edits)
	changed = ed.changes > 0
	plain, checksum := u.Collection().IsPlain(), u.Collection().Checksum()
	u.CollectionChanged()
	if changed {
		replaced := u.Entry.Stamp()
		u.restamp(ed.stamp, u.now, ed.checksum, checksum)
		if plain {
			u.sendEffect(effect{form: changelog.FormOperations, bytes: borrow.String(ed.encoded), base: replaced})
		} else {
			u.send(replaced, borrow.String(ed.encoded))
		}
		u.CountPuts(ed.changes - 1) // end counts the last
	} else if ed.edits > 0 {
		u.Touch(u.now)
	}
	ed.edit.End()
	ed.Cursor = store.Cursor{}
	ed.encoded = ed.encoded[:0]
	if cap(ed.encoded) > 2*maxEncoded {
		ed.encoded = nil
	}
	u.end(changed)
	return changed
}

// Edit is an Editor for one edit, which also takes a flat hash. Unless done, nothing has changed,
// although f may have been called, and the caller must use Apply.
func (r *Region) Edit(now int64, key string, kind collection.Kind, more bool, f func(*collection.Edit) bool) (done, changed bool) {
	var u update
	locked := u.begin(r, now, key, more)
	if !locked {
		return false, false
	}
	switch {
	case kind == collection.Hash && u.canEditFlat():
		done, changed = u.editFlat(f)
		u.end(changed)
	case u.canEdit():
		ed := u.editor()
		done = ed.Edit(kind, f)
		changed = ed.Close()
	case u.canCreate() && (r.merge == nil || r.attrs.Default.Lateral):
		done, changed = u.create(key, kind, f)
		u.end(false)
	default:
		u.end(false)
	}
	return done, changed
}

func (u *update) editFlat(f func(*collection.Edit) bool) (done, changed bool) {
	s, e := u.scratch(), u.Entry
	if s.flat == nil {
		s.flat = new(collection.FlatEditor)
	}
	value, ok := s.flat.Edit(e.Bytes(), e.Stamp(), e.IsShared(), f)
	if !ok || !u.fits(len(e.Key())+len(value)) {
		return false, false
	}
	if value == nil { // f has only read
		u.CountEdits(1)
		u.Touch(u.now)
		return true, false
	}
	read := e.Stamp()
	u.rewrite(value)
	u.noteDependent(s.flat.Dependency(), read)
	return true, true
}
