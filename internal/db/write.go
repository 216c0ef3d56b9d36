// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A Writer is what the writes of one command have in common.
type Writer struct {
	Now int64 // ms since 1970
	// Began is when a new lifetime starts. With 0 it counts from the stamp, which follows the fastest clock.
	Began  int64
	Caller uint64 // for the watchers
	Note   string // for the watchers of other hosts; may be ""
	Named  bool   // each write needs an event of its own
	More   bool   // see cache.Command.More
	InTx   bool   // the writes are a part of Config.Tx
	// SkipsAbsent says that the removal of an absent key needs neither a stamp nor an event, as in Redis.
	SkipsAbsent bool
}

// A Write changes one key, and holds the lock of its shard until End. It belongs to the shard, so it must not be used
// after that.
type Write struct {
	db           *DB
	at           store.Cursor
	key          string
	hash         uint64
	by           Writer
	origin       cache.Origin
	notifyReader bool              // the Reader follows
	version      cache.Stamp       // the SharedVersion that the Reader knows
	attr         *cache.Attributes // those that the entry last had, or nil; see entryAttributes

	change     change         // the last one
	quiet      bool           // watchers are not to learn of it
	logsWhole  bool           // the log is to get the value of that change, and not its effect
	editing    bool           // change is edits, and is not published yet
	gathers    bool           // see Gather
	removing   pendingRemoval // see Tx.prepareRemoval
	edit       collection.Edit
	operations []byte // of those edits; or a patch
	scratch    []byte
}

// maxScratch is the size up to which a shard keeps a buffer.
const maxScratch = 32 << 10

// Begin locks a key, and removes what is due of it. End must follow.
func (d *DB) Begin(by *Writer, key string) *Write {
	w := d.lock(key, cache.Application)
	w.by = *by
	w.expire(by.Now, math.MaxInt)
	return w
}

func (d *DB) lock(key string, origin cache.Origin) *Write {
	hash := d.table.Hash(key)
	d.table.Lock(hash)
	return d.open(key, hash, origin)
}

// open is lock for a caller that has locked the shard. close must follow.
func (d *DB) open(key string, hash uint64, origin cache.Origin) *Write {
	kept := &d.writes[d.table.ShardOf(hash)]
	if *kept == nil {
		*kept = &Write{db: d}
	}
	w := *kept
	w.key, w.hash, w.origin = key, hash, origin
	w.at.Seek(d.table, key, hash)
	w.notifyReader = d.config.Reader.Follows()
	if w.notifyReader {
		w.version = w.at.Entry.SharedVersion()
	}
	return w
}

// close drops what would keep a request or a value from the garbage collector.
func (w *Write) close() {
	w.key, w.by, w.at, w.change = "", Writer{}, store.Cursor{}, change{}
	w.gathers, w.attr = false, nil
	if cap(w.operations)+cap(w.scratch) > maxScratch {
		w.operations, w.scratch = nil, nil
	}
}

// End publishes what is left, unlocks the key, and evicts.
func (w *Write) End() {
	w.endEdits()
	if !w.by.InTx {
		w.at.EvictIfOversized()
	}
	table := w.db.table
	w.unlock()
	table.Evict()
}

func (w *Write) unlock() {
	table, hash := w.db.table, w.hash
	w.close()
	table.Unlock(hash)
}

// heldByAllReplicas reports whether the key has a value that all copies hold, so that an effect may build on it.
func (w *Write) heldByAllReplicas() bool {
	return w.at.Live() && w.at.Entry.IsShared() == w.db.keys.Shared
}

// Text returns the string of the key, if it has one that may be changed in place. It is valid until that happens.
func (w *Write) Text() (text string, ok bool) {
	if !w.heldByAllReplicas() || w.at.Entry.Form() != cache.FormBytes {
		return "", false
	}
	return w.at.Entry.Bytes(), true
}

// Admits reports whether a value of a size certainly passes Check and store.Table.NoRoomFor. If not, the caller
// asks these, and uses Apply.
func (w *Write) Admits(size int, attr *cache.Attributes) bool {
	if size > cache.MaxValue {
		return false
	}
	return w.at.Live() || (store.IsOrdinaryKey(w.key) && !w.at.MayHaveNoRoom(len(w.key)+size, attr))
}

// SetText replaces what the key holds. whole is that of cache.Command, and attr may be nil.
func (w *Write) SetText(value, whole string, attr *cache.Attributes) {
	stamp := w.beginChange(saveWhole)
	w.store(cache.Value{Bytes: value}, whole, w.attributes(attr, stamp), stamp)
	w.finishPut(cache.Value{Bytes: w.at.Entry.Bytes()})
}

// Rewrite replaces a Text by one that was computed from it, and keeps its lifetime.
func (w *Write) Rewrite(value string) {
	attr := w.keptAttributes()
	w.saveText()
	stamp := w.beginChange(alreadySaved)
	w.at.CountEdits(1)
	w.store(cache.Value{Bytes: value}, "", attr, stamp)
	w.finishPut(cache.Value{Bytes: w.at.Entry.Bytes()})
}

// minPatched is the length from which a string is worth a patch, and a value a copy by reference.
const minPatched = 64

// Patch pads a Text with zeros to a length, has write change it, and keeps its lifetime. spans has all bytes that write
// may change; without it they are found by a comparison.
func (w *Write) Patch(length int, spans []store.Span, write func(b []byte) (changed bool)) (changed bool) {
	attr := w.keptAttributes()
	w.saveSpans(length, spans)
	if spans == nil && length >= minPatched {
		w.scratch = append(w.scratch[:0], w.at.Entry.Bytes()...)
	}
	w.at.CountEdits(1)
	changed = w.at.PatchBytes(length, write)
	if !changed {
		w.at.Touch(w.by.Now)
		return false
	}
	w.restamp(w.beginChange(alreadySaved), attr)
	if w.logsWhole {
		w.finishPut(wholeValue(w.at.Entry))
		return true
	}
	value := w.at.Entry.Bytes()
	if length < minPatched {
		w.finishPut(cache.Value{Bytes: value})
		return true
	}
	patch := changelog.BeginPatch(w.operations[:0], length)
	if spans == nil {
		patch = changelog.AppendDifference(patch, borrow.String(w.scratch), value)
	}
	w.operations = appendSpans(patch, value, length, spans)
	w.finishEffect(changelog.FormPatch)
	return true
}

// finishEffect ends a put whose effect is in the buffer for operations. The log keeps a buffer that it has to split.
func (w *Write) finishEffect(form cache.Form) {
	effect := borrow.String(w.operations)
	if len(effect) > changelog.PartSize {
		w.operations = nil
	}
	w.finishPut(cache.Value{Bytes: effect, Form: form})
}

// Moves reports whether a Patch to a length copies the whole Text.
func (w *Write) Moves(length int) bool { return w.at.Moves(length) }

// appendSpans adds to a patch what a value has of the spans of a string of a length.
func appendSpans(patch []byte, value string, length int, spans []store.Span) []byte {
	for _, s := range spans {
		if s.Offset < 0 {
			s.Offset += length
		}
		if s.Offset < len(value) {
			patch = changelog.AppendRun(patch, s.Offset, value[s.Offset:min(s.Offset+s.Length, len(value))])
		}
	}
	return patch
}

// beginChange starts a change of the key by this host, and returns its stamp.
func (w *Write) beginChange(undo undoMode) cache.Stamp {
	w.endEdits()
	if undo == saveWhole {
		w.saveWhole()
	}
	c := &w.change
	*c = change{found: w.at.Live(), caller: w.by.Caller, note: w.by.Note}
	w.logsWhole = w.othersMayLack()
	if w.heldByAllReplicas() {
		c.Replaced = w.at.Entry.Stamp()
	}
	return w.db.keys.Clock.Next(w.by.Now)
}

// store makes the key hold a value. It reuses the memory of a string.
func (w *Write) store(v cache.Value, whole string, attr *cache.Attributes, stamp cache.Stamp) {
	if _, isText := w.Text(); isText && v.Form == cache.FormBytes {
		w.at.SetBytes(v.Bytes, whole, v.Held)
		w.restamp(stamp, attr)
		return
	}
	element := cache.Element{Key: w.key, Value: v, Attr: attr, Stamp: stamp, Accessed: w.by.Now}
	w.at.Put(&store.Record{Element: element, Whole: whole, Shared: w.db.keys.Shared}, w.by.Now)
}

func (w *Write) restamp(stamp cache.Stamp, attr *cache.Attributes) {
	w.at.Restamp(stamp, w.by.Now, w.by.Now)
	w.at.SetAttr(attr)
	w.attr = attr
}

// entryAttributes returns those of the entry. It has them packed, and a write asks for them several times.
func (w *Write) entryAttributes() *cache.Attributes {
	w.attr = w.at.Entry.AttrOr(w.attr)
	return w.attr
}

// finishPut ends a put. how is the new value, or the effect that has made it.
func (w *Write) finishPut(how cache.Value) {
	c, e := &w.change, w.at.Entry
	c.Op, c.Element = cache.Put, cache.Element{Key: w.key, Value: how, Attr: w.entryAttributes(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	w.at.CountPut()
	w.finishChange(cache.Written)
}

// removesNothing reports whether the removal of the key can be left out, because no host has it. Job queues name
// several absent keys for each one that they delete. A tier, a load that is under way, or a value that one host keeps
// for itself would each need the removal.
func (w *Write) removesNothing() bool {
	log := w.db.config.Log
	return w.by.SkipsAbsent && w.at.Absent() && !w.notifyReader && w.db.Complete() && log != nil && log.CopiesAreEqual()
}

// remove is the removal of the key by this host.
func (w *Write) remove() (stamp cache.Stamp) {
	undo := saveWhole
	if w.by.InTx {
		undo = w.db.config.Tx.prepareRemoval(w)
	}
	stamp = w.beginChange(undo)
	w.db.table.CountRemoval(w.key)
	w.change.Change = journal.Removal("", cache.Remove, w.key, stamp)
	w.finishRemoval()
	return stamp
}

// finishRemoval carries out the removal that is the Write's change.
func (w *Write) finishRemoval() {
	d, stamp := w.db, w.change.Element.Stamp
	if d.tiered.Load() { // until a tier has the removal, its copy must not pass for current
		tombstone := cache.Element{Key: w.key, Attr: d.attrs.Default, Stamp: stamp, Accessed: w.by.Now, State: cache.Tombstone}
		w.at.Put(&store.Record{Element: tombstone, Shared: true}, w.by.Now)
	} else {
		w.at.Drop()
		d.table.Forgot().Raise(stamp.Time)
	}
	w.finishChange(cache.Removed)
}

// attributes returns what to store for the attributes of a write that has got a stamp.
func (w *Write) attributes(attr *cache.Attributes, stamp cache.Stamp) *cache.Attributes {
	if ahead := stamp.UnixMilli() - w.by.Began; ahead > 0 && w.by.Began != 0 {
		attr = store.Shortened(attr, ahead)
	}
	return store.OwnAttr(w.db.attrs.Of(attr))
}

// keptAttributes returns those of a string that is written again: the database's, with the key's own lifetime if it has one.
func (w *Write) keptAttributes() *cache.Attributes {
	attrs, attr := w.db.attrs, w.entryAttributes()
	switch {
	case attr == attrs.Kept, attr.Eternal, store.SameLife(attr, attrs.Default):
		return attrs.Kept
	case attr.LifeFrom > cache.OwnLife && attr.Written.IsZero() && store.SameApartFromLife(attr, attrs.Default):
		return attr
	}
	return attrs.Default.WithLife(&cache.Element{Attr: attr, Stamp: w.at.Entry.Stamp()})
}
