// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"encoding/binary"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

// The tier keeps its bookkeeping in a database's files, in records that are called notes. A note
// begins with one of these bytes.
//
// Only the files of release 173fc03f have beginNote and checkpointNote. They record no position (the
// time up to which Valkey has all changes), and evict keys that Valkey does not have yet. Loading
// converts the checkpoints to a position, and the evicted values to orphans.
const (
	beginNote      = 1 // Valkey may lack the records from here on
	checkpointNote = 2 // Valkey has all records before the previous checkpoint
	// changeNote holds one part of an orphan: the total length and the part's offset as uvarints,
	// and then the part. The parts together are a log record without its value, followed by the
	// value.
	changeNote   = 3
	positionNote = 4 // precedes the JSON of a note
)

// noteReader holds the state between the notes of one database. Only the goroutine that reads the
// files or the log uses it.
type noteReader struct {
	begun bool // a beginNote has been read, and no positionNote since
	// sinceBegin is the version time of the latest record since beginNote. atCheckpoint is the
	// value that sinceBegin had at the last checkpointNote.
	sinceBegin, atCheckpoint uint64
	parts                    []byte // the parts of the current changeNote so far
}

func appendOrphan(to journal.Sink, c cache.Change) {
	const part = 128 << 10
	value := format.Value(&c.Element)
	c.Element.Value = cache.Value{Form: c.Element.Value.Form}
	whole := append(changelog.Append(nil, &c, 0, changelog.NoOwner), value...)
	for at := 0; at < len(whole); at += part {
		head := binary.AppendUvarint(binary.AppendUvarint([]byte{changeNote}, uint64(len(whole))), uint64(at))
		appendNote(to, string(append(head, whole[at:min(at+part, len(whole))]...)))
	}
}

// readNote applies a note from the log, the files or a full sync. It skips notes of unknown kinds.
func (d *Database) readNote(text string) error {
	o, in := &d.notes, valuecodec.Reader{Rest: text}
	switch in.Byte() {
	case beginNote:
		o.begun, o.sinceBegin, o.atCheckpoint = true, 0, 0
		d.floors.forget(nil)
	case checkpointNote:
		d.setPosition(&store.Position{Time: o.atCheckpoint})
		o.atCheckpoint = o.sinceBegin
	case positionNote:
		o.begun = false
		return d.readPosition(in.Rest)
	case changeNote:
		c, err := o.readPart(&in)
		if c == nil {
			return err
		}
		d.tier.c.Observe(changelog.TimeOf(&c.Element))
		if removesMany(c.Op, c.Element.Key) {
			d.noteFloor(c.Op, &c.Element)
		} else {
			d.orphans.keep(*c)
		}
	}
	return nil
}

// readPart reads one part of a changeNote. It returns the change after its last part, and nil
// before that.
func (o *noteReader) readPart(in *valuecodec.Reader) (*cache.Change, error) {
	const maxChange = 16 * cache.MaxValue // the members of a collection are encoded with their versions
	length, at := in.Uvarint64(), in.Uvarint64()
	if in.Bad != "" || length > maxChange {
		return nil, fmt.Errorf("%w: a note for the tier has no valid length", changelog.ErrRecord)
	}
	if at == 0 {
		o.parts = nil
	}
	if at != uint64(len(o.parts)) {
		return nil, nil // the log starts in the middle of this change, so the snapshot has it
	}
	o.parts = append(o.parts, in.Rest...)
	if uint64(len(o.parts)) < length {
		return nil, nil
	}
	c, _, value, err := changelog.Decode(string(o.parts), changelog.NoOwner, nil)
	o.parts, c.Element.Value.Bytes = nil, value
	if err != nil {
		return nil, err
	}
	return &c, nil
}

// keepEvicted inspects a record from the files. If the record follows a beginNote, and evicts a value
// that Valkey may not have, the value becomes an orphan.
func (d *Database) keepEvicted(kind byte, c *cache.Change) {
	o, e := &d.notes, &c.Element
	if kind != journal.Dropped && kind != journal.Touched {
		o.sinceBegin = max(o.sinceBegin, changelog.TimeOf(e))
	}
	if kind != journal.Dropped || !o.begun {
		return
	}
	rec, held := d.table.Lookup(e.Key)
	if held && rec.Stamp == e.Stamp && d.table.TierPosition().Lacks(e.Key, changelog.TimeOf(&rec.Element)) {
		d.orphans.keep(journal.ChangeOf(rec.Element))
	}
}
