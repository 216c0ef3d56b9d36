// SPDX-License-Identifier: Apache-2.0

package db

import (
	"cmp"
	"strings"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A change describes a completed write, for the log, the files and the watchers.
type change struct {
	cache.Change
	head   string // the encoded header of the log record, if the change arrived with one
	origin cache.Origin
	caller uint64
	note   string
	extent *Extent // Writer.Extent

	found bool // the key had a value before the change
	local bool // the value exists only on this host, so the change is not recorded
	// standalone is true if the files need the whole value, because they lack the earlier value
	// that the change builds on.
	standalone bool
	quiet      bool // do not notify watchers

	written cache.Value // the value to put in the watchers' event
	// maxInterest says how much the event's value shows: only the key's type, or the whole value.
	maxInterest store.Interest
}

// finishChange completes w.change after the entry has been modified, and publishes it. In a
// transaction, it hands the change to the Tx instead.
func (w *Write) finishChange(kind cache.EventKind) {
	d, c := w.db, &w.change
	c.Region, c.More, c.origin, c.quiet, c.extent = d.keys.Name, w.by.More, w.origin, w.quiet, w.by.Extent
	if size := len(c.Element.Value.Bytes); size > changelog.MaxCopied && size <= changelog.PartSize && !w.by.InTx {
		w.makeValueImmutable()
	}
	w.callReader(kind)
	// Attach to the watchers' event only as much of the value as they need: all of it, or an empty
	// collection that shows its type.
	c.maxInterest = store.Keys
	switch {
	case kind != cache.Written:
	case c.standalone || d.watchers.Want(store.Values):
		c.written, c.maxInterest = w.at.Entry.Record().Value, store.Values
	case (w.by.InTx || d.watchers.Want(store.Keys)) && w.at.Entry.Kind() != collection.None:
		c.written = collection.Empty(w.at.Entry.Kind()).Value()
	}
	if w.by.InTx {
		d.config.Tx.add(w)
	} else {
		d.publish(c)
	}
}

// makeValueImmutable makes the change refer to bytes that the files can safely retain. It copies
// them, unless the entry's string is immutable already. Values in a Tx and values that are split
// into parts do not need this, because they stay valid anyway.
func (w *Write) makeValueImmutable() {
	v := &w.change.Element.Value
	if w.change.Op == cache.Put && v.Form == cache.FormBytes && !w.at.Entry.Private() {
		v.Bytes = w.at.Entry.Bytes()
	} else {
		v.Bytes = strings.Clone(v.Bytes)
	}
}

// callReader reports w.change to the Reader, which maintains the tiers and other derived state. It
// must be called after every change of the entry.
func (w *Write) callReader(kind cache.EventKind) {
	if w.notifyReader {
		w.noteVersion()
		w.db.config.Reader.Changed(w.by.Now, kind, w.origin, &w.change.Change, w.at.Entry)
	}
}

// noteVersion reports the entry's old and new version to the dataset's history. It does nothing
// unless Reader.NeedsChanges was true when the key was locked.
func (w *Write) noteVersion() {
	if w.notifyReader {
		before := w.version
		w.version = w.at.Entry.SharedVersion()
		w.db.keys.History.Replaced(w.key, before, w.version)
	}
}

// publish sends a change to the log, the files, light hosts and watchers. Outside a transaction the
// key is still locked, which keeps the changes of each key in order.
func (d *DB) publish(c *change) {
	key := c.Element.Key
	if c.note != "" && d.logs(c) {
		d.config.Log.Note(key, c.note)
	}
	if d.isRecorded() && !c.local {
		d.record(c)
	}
	if !c.quiet {
		d.notifyLightHosts(key, c.note)
	}
	if c.Op != cache.Put {
		d.watchers.NotifyRemoved(&cache.Command{Origin: c.origin, Caller: c.caller}, c.Op, key, c.Element.Stamp, c.found)
		return
	}
	if c.quiet {
		return
	}
	// Building an event copies the key, so do it only if a watcher wants one.
	d.watchers.NotifyKey(key)
	if !d.watchers.Want(store.Keys) {
		return
	}
	event := cache.Event{Kind: cache.Written, Element: c.Element, Found: c.found, Origin: c.origin, Caller: c.caller}
	event.Element.Value = c.written
	event.Element.Key = strings.Clone(key)
	d.watchers.SendUpTo(c.maxInterest, &event)
}

func (d *DB) notifyLightHosts(key, note string) {
	if d.config.Log != nil {
		d.config.Log.Announce(d.keys.Name, key, note)
	}
}

func (d *DB) isRecorded() bool { return d.config.Log != nil || d.config.Files != nil }

// logs reports whether c has to be appended to the log. Changes that came from the log, and local
// ones, do not.
func (d *DB) logs(c *change) bool {
	return d.config.Log != nil && c.origin == cache.Application && !c.local
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// record encodes a change once, and passes the same bytes to the log and the files.
func (d *DB) record(c *change) {
	kind := d.kindOf(&c.Change)
	if v := &c.Element.Value; kind == journal.Effect || len(v.Bytes) > changelog.PartSize {
		d.table.Budget().Allocated(journal.Garbage(v))
	}
	// If the files lack the value that the change builds on, write the whole value to them. Setting
	// kind to 0 keeps the change itself out of the files below.
	if c.standalone && d.config.Files != nil {
		e := c.Element
		e.Value, kind = c.written, 0
		d.persistWholeValue(e)
	}
	// A change from the primary's log is already encoded.
	if c.head != "" && kind != 0 && d.config.Files != nil {
		d.config.Files.AppendEncoded(kind, &c.Change, c.head)
		return
	}
	var index uint64
	if len(c.Element.Value.Bytes) <= changelog.PartSize {
		index = d.recordPart(&c.Change, kind, d.logs(c))
	} else {
		index = d.recordParts(c.Change, kind, d.logs(c))
	}
	if c.extent != nil && index != 0 {
		*c.extent = Extent{cmp.Or(c.extent.First, index), index}
	}
}

// recordParts records a large change as several parts. The log and the files retain the value, so
// it must never be modified. This is a separate function because its closure makes the change
// escape to the heap. It returns the log index of the last part.
func (d *DB) recordParts(c cache.Change, kind byte, toLog bool) (index uint64) {
	if c.Element.Value.Form < changelog.FormOperations {
		// The parts of a long value use the same record kind as a partial update. Clear Replaced to
		// show that they do not build on an earlier version.
		c.Replaced = cache.Stamp{}
	}
	if kind != 0 {
		kind = journal.Effect
	}
	d.parts.Lock()
	defer d.parts.Unlock()
	changelog.Split(&c, func(part *cache.Change) bool {
		index = d.recordPart(part, kind, toLog)
		return true
	})
	return index
}

// recordPart encodes one record. It appends the record to the log if toLog is true, and to the
// files unless kind is 0. It returns the record's log index, or 0 if it was not appended to the log.
func (d *DB) recordPart(c *cache.Change, kind byte, toLog bool) (index uint64) {
	toFiles := kind != 0 && d.config.Files != nil
	if !toLog && !toFiles {
		return 0
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	*buffer = changelog.AppendHead((*buffer)[:0], c, 0, changelog.NoOwner)
	if toLog {
		index = d.config.Log.Append(c, borrow.String(*buffer))
	}
	if toFiles {
		d.config.Files.AppendEncoded(kind, c, borrow.String(*buffer))
	}
	return index
}

// kindOf returns the journal record kind under which the files store a change.
func (d *DB) kindOf(c *cache.Change) byte {
	switch {
	case changelog.IsEffect(c):
		return journal.Effect
	case c.Op == cache.Put:
		return journal.Stored
	case removesMany(c.Op, c.Element.Key):
		return journal.Range
	case d.tiered.Load() && changelog.HeatOf(c.Hash) == 0:
		return journal.Stored // a tombstone
	}
	return journal.Dropped
}

func (d *DB) persistWholeValue(e cache.Element) {
	d.parts.Lock()
	defer d.parts.Unlock()
	journal.AppendElement(d.config.Files, e, true, journal.NoFlush)
}
