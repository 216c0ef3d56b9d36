// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

// This file provides compatibility with the files, the primaries and the Valkey ACL of release
// 173fc03f.
//
// That release does not log a position (the time up to which Valkey has all changes). It evicts
// keys that Valkey does not have yet, and logs partial updates of keys that a replica does not
// hold. Such a change, which may be neither in the table nor in Valkey, is called an orphan. Each
// host keeps its orphans outside the table until Valkey has them, and the primary applies them to
// the version in Valkey.
//
// The files and full syncs of that release contain these kinds of bookkeeping records (notes):
const (
	beginNote      = iota + 1 // Valkey may lack the records from here on
	checkpointNote            // Valkey has all records before the previous checkpoint
	// changeNote holds one part of a change: the total length and the part's offset as uvarints,
	// and then the part. The parts together are a log record without its value, followed by the
	// value.
	changeNote
)

// oldChanges holds the orphans of one database (changes from release 173fc03f that neither memory
// nor Valkey may have), and the state for reading that release's notes.
type oldChanges struct {
	newest store.HighWater // the version time of the latest change from the log or the files

	// The next fields are used only by the goroutine that reads the files or the log.
	begun bool
	// sinceBegin is the version time of the latest record since beginNote. atCheckpoint is the
	// value that sinceBegin had at the last checkpointNote.
	sinceBegin, atCheckpoint uint64
	parts                    []byte

	mu      sync.Mutex // guards orphans
	orphans map[string][]cache.Change
}

func (o *oldChanges) reset() {
	o.newest.Store(0)
	o.begun = false
	o.dropStored(nil)
}

func (o *oldChanges) keep(c cache.Change) {
	e := &c.Element
	e.Key, e.Value.Bytes = strings.Clone(e.Key), strings.Clone(e.Value.Bytes)
	o.newest.Raise(changelog.TimeOf(e))
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.orphans == nil {
		o.orphans = map[string][]cache.Change{}
	}
	o.orphans[e.Key] = append(o.orphans[e.Key], c)
}

func (o *oldChanges) orphansOf(key string) []cache.Change {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.orphans[key]
}

func (o *oldChanges) all() map[string][]cache.Change {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.orphans)
}

func (o *oldChanges) dropStored(p *store.Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key, changes := range o.orphans {
		o.orphans[key] = slices.DeleteFunc(slices.Clone(changes), func(c cache.Change) bool { return !p.Lacks(key, orphanTime(&c)) })
		if len(o.orphans[key]) == 0 {
			delete(o.orphans, key)
		}
	}
}

// orphanTime returns an upper bound for the version time of a change from release 173fc03f. That
// release records the renewal of a TTL only by updating the last access time, so the access time is
// considered too.
func orphanTime(c *cache.Change) uint64 {
	if changelog.IsEffect(c) || c.Element.Accessed <= c.Element.Stamp.UnixMilli() {
		return changelog.TimeOf(&c.Element)
	}
	return max(changelog.TimeOf(&c.Element), cache.StampAt(c.Element.Accessed+1, 0).Time)
}

// applyOrphans applies changes to e, the version read from Valkey. It skips changes that e already
// includes.
func applyOrphans(e cache.Element, orphans []cache.Change) cache.Element {
	for _, c := range orphans {
		next, err := c.Element, error(nil)
		if changelog.IsEffect(&c) {
			next, err = (&journal.Put{Change: c}).ApplyTo(&e)
		} else if next.Stamp == e.Stamp && e.Attr != nil { // The value is the same, so only the TTL can be new.
			next.Value, next.Attr = e.Value, renewedAtAccess(&next)
		}
		if err == nil && !next.Stamp.Before(e.Stamp) {
			e = next
		}
	}
	return e
}

// renewedAtAccess returns attributes with the same expiry time, but with a TTL that starts at the
// last access. The result sorts after earlier TTLs of the same value.
func renewedAtAccess(e *cache.Element) *cache.Attributes {
	later := time.Duration(e.Accessed-e.LifeBegan()) * time.Millisecond
	if e.Attr == nil || later <= 0 || (e.Attr.MaxLife > 0 && e.Attr.MaxLife <= later) {
		return e.Attr
	}
	attr := *e.Attr
	attr.LifeFrom = cache.StampAt(e.Accessed, 0).Time
	if attr.MaxLife > 0 {
		attr.MaxLife -= later
	}
	return &attr
}

// addOrphans queues a write for each key that has orphans (changes from release 173fc03f that are
// kept outside the table). It skips a key if the table holds a version that still waits for Valkey,
// since that version is at least as new.
func (w *writer) addOrphans(d *Database) {
	for key, changes := range d.old.all() {
		hash := d.table.Hash(key)
		d.table.Lock(hash)
		rec, held := d.table.Peek(key, hash)
		if !held || !d.table.TierPosition().Lacks(key, changelog.TimeOf(&rec.Element)) {
			w.add(d, cache.Element{Key: key, Stamp: changes[0].Element.Stamp, State: cache.Forgotten}, orphanTime(&changes[0]), true)
		}
		d.table.Unlock(hash)
	}
}

// resolveOrphans reads a key from Valkey, applies the key's orphans (changes from release 173fc03f
// that are kept outside the table), and returns the element to write back.
func (d *Database) resolveOrphans(ctx context.Context, e cache.Element) (cache.Element, error) {
	stored, err := d.read(ctx, e.Key)
	result := applyOrphans(stored[0], d.old.orphansOf(e.Key))
	if result.Stamp.IsZero() { // the key has expired
		return asStored(e), err
	}
	return result, err
}

func (d *Database) keepLostEffect(p *journal.Put) {
	d.old.keep(p.Change)
	appendOrphan(d.files, p.Change)
}

func (o *oldChanges) export(to journal.Sink) {
	for _, changes := range o.all() {
		for _, c := range changes {
			appendOrphan(to, c)
		}
	}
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

// readOldNote applies a note written by release 173fc03f. It skips notes of unknown kinds.
func (d *Database) readOldNote(text string) error {
	o, in := &d.old, valuecodec.Reader{Rest: text}
	switch in.Byte() {
	case beginNote:
		o.begun, o.sinceBegin, o.atCheckpoint = true, 0, 0
		d.floors.forget(nil)
	case checkpointNote:
		d.setPosition(&store.Position{Time: o.atCheckpoint})
		o.atCheckpoint = o.sinceBegin
	case changeNote:
		c, err := o.readPart(&in)
		if c == nil {
			return err
		}
		d.tier.c.Observe(changelog.TimeOf(&c.Element))
		if removesMany(c.Op, c.Element.Key) {
			d.noteFloor(c.Op, &c.Element)
		} else {
			o.keep(*c)
		}
	}
	return nil
}

// readPart reads one part of a changeNote. It returns the change after its last part, and nil
// before that.
func (o *oldChanges) readPart(in *valuecodec.Reader) (*cache.Change, error) {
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

// restoreOld inspects a record from the files of release 173fc03f. If the record evicts a value
// that Valkey may not have, the value is kept outside the table until it is written.
func (d *Database) restoreOld(kind byte, c *cache.Change) {
	o, e := &d.old, &c.Element
	if kind != journal.Dropped && kind != journal.Touched {
		o.newest.Raise(changelog.TimeOf(e))
		o.sinceBegin = max(o.sinceBegin, changelog.TimeOf(e))
	}
	if kind != journal.Dropped || !o.begun {
		return
	}
	rec, held := d.table.Lookup(e.Key)
	if held && rec.Stamp == e.Stamp && d.table.TierPosition().Lacks(e.Key, changelog.TimeOf(&rec.Element)) {
		o.keep(journal.ChangeOf(rec.Element))
	}
}

// persistCommand returns a command that removes the TTL which earlier releases set on every hash.
// An ACL written for those releases does not allow PERSIST, so the fallback sets a TTL of 292
// years. Both commands are harmless if they arrive late.
func (w *writer) persistCommand(name string) masters.Command {
	if w.lacksPersist.Load() {
		return masters.Command{"PEXPIRE", name, "9223372036854"}
	}
	return masters.Command{"PERSIST", name}
}

// notePersistResult switches between PERSIST and PEXPIRE if the ACL has refused the command that
// persistCommand chose.
func (w *writer) notePersistResult(sent masters.Command, err error) {
	if masters.Is(err, "NOPERM") {
		w.lacksPersist.Store(sent[0] == "PERSIST")
	}
}
