// SPDX-License-Identifier: Apache-2.0

package shadow

import (
	"encoding/binary"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
)

// The first byte of a note; see the package comment. These are stored.
const (
	beginNote = iota + 1
	checkpointNote
	changeNote
)

const (
	// notePart bounds the bytes of a change that one note carries.
	notePart = 128 << 10
	// maxChange exceeds the largest key, because the members of a collection are encoded with their versions.
	maxChange = 16 * cache.MaxValue
)

// IsNote reports whether a record of the files or of a refill is for a Replay, and not for the table.
func IsNote(kind byte, c *cache.Change) bool { return kind == journal.Touched && c.Element.Key == "" }

func appendNote(to journal.Sink, note []byte) {
	to.Append(journal.Touched, cache.Change{Op: cache.Remove, Element: cache.Element{Value: cache.Value{Bytes: borrow.String(note)}}})
}

// AppendBegin notes that the tier may lack the records that follow, and needs none of the earlier ones.
func AppendBegin(to journal.Sink) { appendNote(to, []byte{beginNote}) }

// AppendCheckpoint notes that the tier has all records before the previous checkpoint.
func AppendCheckpoint(to journal.Sink) { appendNote(to, []byte{checkpointNote}) }

// AppendChange notes a change that the tier may lack, and that no record for the table has.
func AppendChange(to journal.Sink, c cache.Change) {
	e := &c.Element
	value := e.Value.Bytes
	if members, ok := e.Value.Held.(*collection.Collection); ok {
		value = members.Shared(e.Stamp).Encode()
	}
	e.Value = cache.Value{Form: e.Value.Form}
	whole := append(changelog.Append(nil, &c, 0, changelog.NoOwner), value...)
	for at := 0; at < len(whole); at += notePart {
		note := binary.AppendUvarint([]byte{changeNote}, uint64(len(whole)))
		note = binary.AppendUvarint(note, uint64(at))
		appendNote(to, append(note, whole[at:min(at+notePart, len(whole))]...))
	}
}

// A Replay finds the unconfirmed changes among the records of the files, or of a refill. One goroutine uses it.
type Replay struct {
	kept  *Unconfirmed
	begun bool
	parts []byte // of a change
}

// NewReplay returns one that adds the changes to kept.
func NewReplay(kept *Unconfirmed) *Replay { return &Replay{kept: kept} }

// Begun reports whether the records for the table count at present. Those of a snapshot do not.
func (r *Replay) Begun() bool { return r.begun }

// Kept returns the changes so far.
func (r *Replay) Kept() *Unconfirmed { return r.kept }

// Read is given the value of each note, and does not keep it. It skips a note of an unknown kind.
func (r *Replay) Read(note string) error {
	in := valuecodec.Reader{Rest: note}
	switch in.Byte() {
	case beginNote:
		r.begun = true
		r.kept.Drop()
	case checkpointNote:
		r.kept.checkpoint()
	case changeNote:
		return r.readPart(&in)
	}
	return nil
}

func (r *Replay) readPart(in *valuecodec.Reader) error {
	length, at := in.Uvarint64(), in.Uvarint64()
	if in.Bad != "" || length > maxChange {
		return fmt.Errorf("%w: a note for the tier has no valid length", changelog.ErrRecord)
	}
	if at == 0 {
		r.parts = nil
	}
	if at != uint64(len(r.parts)) {
		return nil // the log has begun amid the parts, so the snapshot has the change
	}
	r.parts = append(r.parts, in.Rest...)
	if uint64(len(r.parts)) < length {
		return nil
	}
	c, _, value, err := changelog.Decode(borrow.String(r.parts), changelog.NoOwner, nil)
	r.parts = nil
	if err != nil {
		return err
	}
	c.Element.Value.Bytes = value
	r.kept.Inherit(c)
	return nil
}
