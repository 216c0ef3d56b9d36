// SPDX-License-Identifier: Apache-2.0

package db

import (
	"cmp"
	"math"
	"strings"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// This file follows one write from the lock of its key to the log:
//
//  1. Begin locks the key's shard, and removes the key if it has expired.
//  2. A method such as SetText gets a stamp from beginChange, and changes the entry in place.
//  3. finishChange describes the result. In a transaction, the Tx keeps that description until the commit.
//  4. publish encodes the result once, appends it to the log and the files, and notifies the watchers.
//  5. End unlocks the shard, and evicts keys if memory is over the limit.
//
// The shard stays locked during step 4, so the log has the changes of each key in the order in which
// they were made. Nothing here waits for a replica or a disk: the caller waits for the commit later.

// A Writer holds the parameters that are common to all writes of one command.
type Writer struct {
	Now int64 // ms since 1970
	// Began is the time in ms from which a new TTL counts. If it is 0, the TTL counts from the
	// write's stamp, which follows the fastest clock in the cluster.
	Began  int64
	Caller uint64 // identifies the writer to watchers
	Note   string // identifies the writer and event to watchers on other hosts; may be ""
	Named  bool   // each write needs its own event, so writes must not be merged
	More   bool   // more writes follow at once; see cache.Command.More
	InTx   bool   // the writes are part of the transaction in Config.Tx
	// SkipsAbsent allows the removal of a missing key to be skipped, with no stamp and no event, as
	// in Redis.
	SkipsAbsent bool
	// Extent, if not nil, is extended by each change that is appended to the log.
	Extent *Extent
}

// An Extent holds the log indexes at which the first and the last change of a command take effect. For a
// change that is logged in several parts, that is the index of its last part. Both are 0 without a change.
type Extent struct{ First, Last uint64 }

// A Write changes one key, and holds the lock of the key's shard until End. The shard reuses the
// Write, so it must not be used after End.
type Write struct {
	db       *DB
	at       store.Cursor
	key      string
	hash     uint64
	by       Writer
	origin   cache.Origin
	observed bool              // result of DB.isObserved when the key was locked
	version  cache.Stamp       // the entry's replicated version, as last reported to Dataset.History
	attr     *cache.Attributes // cache of the entry's attributes, or nil; see entryAttributes

	change change // the current or most recent change
	quiet  bool   // do not notify watchers
	loaded bool   // the change only caches a value from the application's data source
	// logsWhole makes the change log the whole value, because some replica could not apply a
	// partial update.
	logsWhole  bool
	editing    bool           // change holds collection edits that are not published yet
	gathers    bool           // all edits until End share one log record; see Gather
	removing   pendingRemoval // the entry being removed, if the transaction batches this removal
	edit       collection.Edit
	operations []byte // the encoded pending edits, or a patch
	scratch    []byte
}

// maxScratch is the largest total size of buffers that a shard's Write keeps for reuse.
const maxScratch = 32 << 10

// Begin locks a key for writing, and first removes the key or its fields if they have expired. The
// caller must call End.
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

// open returns the shard's Write, positioned on key. The caller already holds the shard's lock, and
// must call close.
func (d *DB) open(key string, hash uint64, origin cache.Origin) *Write {
	kept := &d.writes[d.table.ShardOf(hash)]
	if *kept == nil {
		*kept = &Write{db: d}
	}
	w := *kept
	w.key, w.hash, w.origin = key, hash, origin
	w.at.Seek(d.table, key, hash)
	w.observed = d.isObserved()
	if w.observed {
		w.version = w.at.Entry.SharedVersion()
	}
	return w
}

// close clears the Write's references, so that it does not keep a request or a value from being
// garbage collected.
func (w *Write) close() {
	w.key, w.by, w.at, w.change = "", Writer{}, store.Cursor{}, change{}
	w.gathers, w.loaded, w.attr = false, false, nil
	if cap(w.operations)+cap(w.scratch) > maxScratch {
		w.operations, w.scratch = nil, nil
	}
}

// End publishes pending edits, unlocks the key, and evicts keys if memory is over the limit.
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

// heldByAllReplicas reports whether the key has a live value that came through the log, rather than
// one that only this host has. Only then may a change be logged as a partial update.
func (w *Write) heldByAllReplicas() bool {
	return w.at.Live() && w.at.Entry.IsShared() == w.db.keys.Shared
}

// Text returns the key's string, if it holds one that may be changed in place. The result is valid
// until the string is changed.
func (w *Write) Text() (text string, ok bool) {
	if !w.heldByAllReplicas() || w.at.Entry.Form() != cache.FormBytes {
		return "", false
	}
	return w.at.Entry.Bytes(), true
}

// Admits reports whether a value of this size is certain to pass Check and store.Table.NoRoomFor.
// If it returns false, the caller must run those checks and use Apply.
func (w *Write) Admits(size int, attr *cache.Attributes) bool {
	if size > cache.MaxValue {
		return false
	}
	return w.at.Live() || (store.IsOrdinaryKey(w.key) && !w.at.MayHaveNoRoom(len(w.key)+size, attr))
}

// SetText replaces the key's value with a string. whole is the key and the value in one string, or
// ""; see cache.Command.Whole. attr may be nil.
func (w *Write) SetText(value, whole string, attr *cache.Attributes) {
	stamp := w.beginChange(saveWhole)
	w.store(cache.Value{Bytes: value}, whole, w.attributes(attr, stamp), stamp)
	w.finishPut(cache.Value{Bytes: w.at.Entry.Bytes()})
}

// Rewrite replaces the string returned by Text with a value computed from it, and keeps the TTL.
func (w *Write) Rewrite(value string) {
	attr := w.keptAttributes()
	w.saveText()
	stamp := w.beginChange(alreadySaved)
	w.at.CountEdits(1)
	w.store(cache.Value{Bytes: value}, "", attr, stamp)
	w.finishPut(cache.Value{Bytes: w.at.Entry.Bytes()})
}

// minPatched is the minimum size in bytes for logging a string change as a patch, or a copy as a
// reference to its source.
const minPatched = 64

// Patch pads the key's string with zeros to the given length, and calls write to modify it in
// place. Text must have returned true. Patch keeps the TTL. spans must cover all bytes that write
// may change. If spans is nil, the changed bytes are found by comparison.
func (w *Write) Patch(length int, spans []store.Span, write func(b []byte) (changed bool)) (changed bool) {
	attr := w.keptAttributes()
	w.saveSpans(length, spans)
	// Without spans, keep the old string for the comparison.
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
	// Log the whole string if replicas may lack the old one or if it is short, and a patch
	// otherwise.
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

// finishEffect completes a partial update (an effect) whose encoding is in w.operations. The log
// retains an update that is long enough to be split into parts, so the buffer is then not reused.
func (w *Write) finishEffect(form cache.Form) {
	effect := borrow.String(w.operations)
	if len(effect) > changelog.PartSize {
		w.operations = nil
	}
	w.finishPut(cache.Value{Bytes: effect, Form: form})
}

// Moves reports whether a Patch to this length would have to copy the whole string.
func (w *Write) Moves(length int) bool { return w.at.PatchNeedsCopy(length) }

// appendSpans appends to patch the bytes of value that lie within spans. A negative span offset
// counts back from length.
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

// beginChange starts a change of the key that originates on this host, and returns its stamp.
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
	return w.db.keys.NextStamp(w.by.Now)
}

// store sets the key's value. If a string replaces a string, it reuses the entry's memory.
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

// entryAttributes returns the entry's attributes. It caches them, because the entry stores them
// packed and a write needs them several times.
func (w *Write) entryAttributes() *cache.Attributes {
	w.attr = w.at.Entry.AttrOr(w.attr)
	return w.attr
}

// finishPut completes and publishes a put. Its argument is what goes into the log and the files:
// the new value, or the partial update that produced it.
func (w *Write) finishPut(recorded cache.Value) {
	c, e := &w.change, w.at.Entry
	c.Op, c.Element = cache.Put, cache.Element{Key: w.key, Value: recorded, Attr: w.entryAttributes(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
	w.at.CountPut()
	w.finishChange(cache.Written)
}

// removesNothing reports whether a removal can be skipped because no host has the key. This matters
// for job queues, whose DEL commands list several missing keys for each existing one. The removal
// is still needed if there is a tier, a load in progress, or a host that may hold a value that
// bypassed the log.
func (w *Write) removesNothing() bool {
	log := w.db.config.Log
	return w.by.SkipsAbsent && w.at.Absent() && !w.observed && w.db.HasAllKeys() && log != nil && log.ReplicasAreEqual()
}

// remove removes the key, as a change that originates on this host, and returns the removal's
// stamp.
func (w *Write) remove() (stamp cache.Stamp) { return w.removeAtVersion(cache.Value{}) }

// removeAtVersion removes the key, and returns the removal's stamp. sourceVersion is empty, or a
// loads.VersionValue that all hosts record for the key.
func (w *Write) removeAtVersion(sourceVersion cache.Value) (stamp cache.Stamp) {
	undo := saveWhole
	if w.by.InTx {
		undo = w.db.config.Tx.prepareRemoval(w)
	}
	stamp = w.beginChange(undo)
	w.db.table.CountRemoval(w.key)
	w.change.Change = journal.Removal("", cache.Remove, w.key, stamp)
	w.change.Element.Value = sourceVersion
	w.finishRemoval()
	return stamp
}

// finishRemoval applies the removal in w.change to the entry, and publishes it.
func (w *Write) finishRemoval() {
	d, stamp := w.db, w.change.Element.Stamp
	if version := loads.VersionOf(&w.change.Element.Value); version != 0 {
		d.versions.Raise(w.by.Now, w.key, version)
	}
	// Leave a tombstone, so that the tier's value is not taken as current before the removal
	// reaches the tier.
	if !d.HasAllKeys() {
		tombstone := cache.Element{Key: w.key, Attr: d.attrs.Default, Stamp: stamp, Accessed: w.by.Now, State: cache.Tombstone}
		w.at.Put(&store.Record{Element: tombstone, Shared: true}, w.by.Now)
	} else {
		w.at.Drop()
		d.table.Forgot().Raise(stamp.Time)
	}
	w.finishChange(cache.Removed)
}

// attributes returns the attributes to store for a write with the given stamp. A stored TTL counts
// from the stamp. If the stamp is ahead of Writer.Began, the TTL is therefore shortened by the
// difference, so that the key expires on time.
func (w *Write) attributes(attr *cache.Attributes, stamp cache.Stamp) *cache.Attributes {
	if ahead := stamp.UnixMilli() - w.by.Began; ahead > 0 && w.by.Began != 0 {
		attr = store.Shortened(attr, ahead)
	}
	return store.OwnAttr(w.db.attrs.Of(attr))
}

// keptAttributes returns the attributes for rewriting a string: the database's defaults, combined
// with the key's own TTL if it has one.
func (w *Write) keptAttributes() *cache.Attributes {
	attrs, attr := w.db.attrs, w.entryAttributes()
	switch {
	case attr == attrs.Kept, attr.Eternal, store.SameTTL(attr, attrs.Default):
		return attrs.Kept
	case attr.LifeFrom > cache.OwnLife && attr.Written.IsZero() && store.SameApartFromTTL(attr, attrs.Default):
		return attr
	}
	return attrs.Default.WithLife(&cache.Element{Attr: attr, Stamp: w.at.Entry.Stamp()})
}

// Publishing a change. The rest of this file takes a finished change to the log, the files and the
// watchers.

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
	w.notifyObservers(kind)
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

// isObserved reports whether anything besides the log, the files and the watchers depends on the keys: a
// load in progress, the backing tier or a Borrower.
func (d *DB) isObserved() bool {
	return d.invalidations.Used() || !d.HasAllKeys() || d.borrower.Load() != nil
}

// notifyObservers reports w.change to the loads in progress, the backing tier and the Borrower. It must
// be called after every change of the entry.
func (w *Write) notifyObservers(kind cache.EventKind) {
	if !w.observed {
		return
	}
	w.noteVersion()
	switch {
	case kind == cache.Expired, w.loaded:
		return
	case kind == cache.Removed:
		w.db.invalidations.AddRemoval(w.hash, w.by.Now)
	default:
		w.db.invalidations.Add(w.hash, w.by.Now)
	}
	w.db.tellTier(kind, w.origin, &w.change.Change, w.at.Entry)
}

// noteVersion reports the entry's old and new version to the dataset's history. It does nothing
// unless DB.isObserved was true when the key was locked.
func (w *Write) noteVersion() {
	if w.observed {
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
		d.noteRemoval(c.Op, key, c.found)
		d.watchers.NotifyRemoved(&cache.Command{Origin: c.origin, Caller: c.caller}, c.Op, key, c.Element.Stamp, c.found)
		return
	}
	if c.quiet {
		return
	}
	if !c.local {
		d.noteRemoval(cache.Put, key, true)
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
	case !d.HasAllKeys() && changelog.HeatOf(c.Hash) == 0:
		return journal.Stored // a tombstone
	}
	return journal.Dropped
}

func (d *DB) persistWholeValue(e cache.Element) {
	d.parts.Lock()
	defer d.parts.Unlock()
	journal.AppendElement(d.config.Files, e, true, journal.NoFlush)
}
