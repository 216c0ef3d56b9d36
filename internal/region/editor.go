// SPDX-License-Identifier: Apache-2.0

package region

import (
	"unsafe"

	"lateral/cache"
	"lateral/internal/collection"
)

// An Editor changes one collection in place, and holds the lock of its shard until Close. All its
// edits share one lookup, one update of the digest and one record in the log.
type Editor struct {
	update
	edit     collection.Edit
	edits    uint64      // that were done
	changes  uint64      // of these
	stamp    cache.Stamp // of the last change
	size     int         // of the collection before the first
	checksum uint64
	record   []byte
}

// maxRecord is the size of its changes from which an Editor takes no more.
const maxRecord = 16 << 10

// OpenEditor returns nil unless the key holds a collection that can be changed in place.
func (r *Region) OpenEditor(now int64, key string, more bool) *Editor {
	var u update
	if !u.begin(r, now, key, more) {
		return nil
	}
	return u.editor()
}

// editor ends the update if it returns nil.
func (u *update) editor() *Editor {
	if !u.holds(cache.FormCollection) || !u.keepsLife() {
		u.end(false)
		return nil
	}
	ed, c := &u.s.reused().editor, u.ownCollection()
	ed.update, ed.edits, ed.changes, ed.size, ed.checksum = *u, 0, 0, c.Size(), c.Checksum()
	return ed
}

// Collection returns the collection, which the caller must not keep.
func (ed *Editor) Collection() *collection.Collection { return ed.collection() }

// Edit changes the collection as f says, which must keep nothing but members that it removes. It
// returns false, having changed nothing, if f does or the change needs the general path.
func (ed *Editor) Edit(kind collection.Kind, f func(*collection.Edit) bool) bool {
	c, edit := ed.collection(), &ed.edit
	if c.Kind() != kind || len(ed.record) >= maxRecord {
		return false
	}
	edit.Begin(c)
	if !f(edit) || edit.Len() == 0 || !ed.fits(int(ed.e.keyLen)+c.Size()+edit.Size()+len(ed.record)) {
		return false
	}
	if ed.edits++; !edit.Changed() {
		return true
	}
	if ed.changes++; ed.changes == 1 {
		ed.stamp = ed.nextStamp()
	} else {
		ed.stamp = ed.r.clock.Next(ed.now)
	}
	delta := edit.Commit(c, ed.stamp, 0)
	switch ed.r.applyDelta(c, delta, ed.stamp.Time); {
	case !ed.e.shared:
	case ed.changes == 1:
		ed.record = delta.Append(ed.record)
	default:
		ed.record = delta.AppendMembers(ed.record)
	}
	return true
}

// Close publishes the changes and reports whether there were any.
func (ed *Editor) Close() (changed bool) {
	u := ed.update // the editor belongs to the shard's next writer once that is unlocked
	u.s.hits.Add(ed.edits)
	if changed = ed.changes > 0; changed {
		c, old := u.collection(), u.e.stamp()
		u.restamp(ed.stamp, u.now, c.Size()-ed.size, ed.checksum, c.Checksum())
		u.send(old, unsafe.String(unsafe.SliceData(ed.record), len(ed.record)))
		u.s.puts += ed.changes - 1
	} else if ed.edits > 0 {
		u.r.mem.touch(u.s, u.e, u.now)
	}
	ed.edit.End()
	if ed.e, ed.record = nil, ed.record[:0]; cap(ed.record) > 2*maxRecord {
		ed.record = nil
	}
	return u.end(changed)
}

// Edit is an Editor for one edit, which also takes a flat hash.
func (r *Region) Edit(now int64, key string, kind collection.Kind, more bool, f func(*collection.Edit) bool) (done, changed bool) {
	var u update
	if !u.begin(r, now, key, more) {
		return false, false
	}
	if kind == collection.Hash && u.holds(cache.FormHash) && u.canRewrite() && u.e.dataLen() <= maxPrivate {
		return u.editFlat(f)
	}
	ed := u.editor()
	if ed == nil {
		return false, false
	}
	return ed.Edit(kind, f), ed.Close()
}

func (u *update) editFlat(f func(*collection.Edit) bool) (done, changed bool) {
	s := u.s.reused()
	if s.flat == nil {
		s.flat = new(collection.FlatEditor)
	}
	value, ok := s.flat.Edit(u.e.bytes(), u.e.stamp(), u.e.shared, f)
	switch {
	case !ok || !u.fits(int(u.e.keyLen)+len(value)):
		return false, u.end(false)
	case value == nil:
		u.s.hits.Add(1)
		u.r.mem.touch(u.s, u.e, u.now)
	default:
		u.rewrite(value)
	}
	return true, u.end(value != nil)
}
