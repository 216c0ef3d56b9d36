// SPDX-License-Identifier: Apache-2.0

package db

import (
	"strings"
	"sync"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A change is what a write has done, as the log, the files and the watchers learn it.
type change struct {
	cache.Change
	head   string // the portable head of its record, if it has arrived with one
	origin cache.Origin
	caller uint64
	note   string

	found      bool // the key had a value
	local      bool // it concerns a value that only this host has
	standalone bool // the files get the value, because they could not repeat the effect
	quiet      bool // watchers are not to learn of it

	written     cache.Value    // what the event of a put has
	maxInterest store.Interest // the highest for which that suffices
}

// finishChange follows each change of the entry that the log or the files get.
func (w *Write) finishChange(kind cache.EventKind) {
	d, c := w.db, &w.change
	c.Region, c.More, c.origin, c.quiet = d.keys.Name, w.by.More, w.origin, w.quiet
	if size := len(c.Element.Value.Bytes); size > changelog.MaxCopied && size <= changelog.PartSize && !w.by.InTx {
		w.makeValueImmutable()
	}
	w.callReader(kind)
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

// makeValueImmutable gives the change bytes that the files may keep. A string that never changes needs no copy. The values
// of a Tx last anyway, as do those that are split.
func (w *Write) makeValueImmutable() {
	v := &w.change.Element.Value
	if w.change.Op == cache.Put && v.Form == cache.FormBytes && !w.at.Entry.Private() {
		v.Bytes = w.at.Entry.Bytes()
	} else {
		v.Bytes = strings.Clone(v.Bytes)
	}
}

// callReader follows every change of the entry, which the Write's change describes.
func (w *Write) callReader(kind cache.EventKind) {
	if w.notifyReader {
		w.noteVersion()
		w.db.config.Reader.Changed(w.by.Now, kind, w.origin, &w.change.Change, w.at.Entry)
	}
}

func (w *Write) noteVersion() {
	if w.notifyReader {
		before := w.version
		w.version = w.at.Entry.SharedVersion()
		w.db.keys.History.Replaced(w.key, before, w.version)
	}
}

// publish passes a change on. Outside a transaction its key is still locked, which gives the changes of a key their order.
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

// logs reports whether a change is new to the log.
func (d *DB) logs(c *change) bool {
	return d.config.Log != nil && c.origin == cache.Application && !c.local
}

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// record encodes a change once, and gives those bytes to the log and the files.
func (d *DB) record(c *change) {
	kind := d.kindOf(&c.Change)
	if v := &c.Element.Value; kind == journal.Effect || len(v.Bytes) > changelog.PartSize {
		d.table.Budget().Allocated(journal.Garbage(v))
	}
	if c.standalone && d.config.Files != nil {
		e := c.Element
		e.Value, kind = c.written, 0
		d.persistWholeValue(e)
	}
	if c.head != "" && kind != 0 && d.config.Files != nil {
		d.config.Files.AppendEncoded(kind, &c.Change, c.head)
		return
	}
	if len(c.Element.Value.Bytes) <= changelog.PartSize {
		d.recordPart(&c.Change, kind, d.logs(c))
	} else {
		d.recordParts(c.Change, kind, d.logs(c))
	}
}

// recordParts is apart because its function moves the change to the heap. The log and the files keep the value, which
// must therefore never change.
func (d *DB) recordParts(c cache.Change, kind byte, toLog bool) {
	if c.Element.Value.Form < changelog.FormOperations {
		c.Replaced = cache.Stamp{} // a value in parts counts as an effect, and builds on nothing
	}
	if kind != 0 {
		kind = journal.Effect
	}
	d.parts.Lock()
	defer d.parts.Unlock()
	changelog.Split(&c, func(part *cache.Change) bool {
		d.recordPart(part, kind, toLog)
		return true
	})
}

// recordPart leaves the files out if the kind is 0.
func (d *DB) recordPart(c *cache.Change, kind byte, toLog bool) {
	toFiles := kind != 0 && d.config.Files != nil
	if !toLog && !toFiles {
		return
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	*buffer = changelog.AppendHead((*buffer)[:0], c, 0, changelog.NoOwner)
	if toLog {
		d.config.Log.Append(c, borrow.String(*buffer))
	}
	if toFiles {
		d.config.Files.AppendEncoded(kind, c, borrow.String(*buffer))
	}
}

// kindOf returns the kind of record under which the files keep a change.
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
