// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"maps"
	"slices"

	"lateral/cache"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A writeBuffer has the writes of a transaction or script to cache regions until it ends. Its own commands read them, and
// nothing else can: no region, link, file, tier or watcher is involved before the commit (commit.go). So it is undone by
// being dropped. A database is written in place, and its db.Tx undoes that.
type writeBuffer struct {
	keys    map[Key]*writeBufferKey // that it has written; nil for one that it has removed
	cleared Regions
	freedIn Regions                // in which it has removed a key, or given one a lifetime
	read    map[Key]writeCondition // what it has found of keys that others can write meanwhile
	steps   []commitStep
	effects []func() // see Transaction.AtCommit

	bytes   int    // an estimate of its heap
	stored  int    // the part of bytes that its puts and edits take
	command uint64 // counts its commands

	checked int // what Transaction.bytes was at the last check of the memory

	engines []regionEngine // of the regions that it has used
	tx      *db.Tx         // nil unless one of them is written in place
	budget  *store.Budget  // likewise
	used    int64          // of the budget, before those writes
}

// smallWriteBuffer is the number of steps for which memory is kept.
const smallWriteBuffer = 64

type regionEngine struct {
	region *Region
	db     *db.DB // nil if the draft takes the writes
}

// inPlace returns the engine of a region that the transaction writes in place, or nil. The first answer holds, although
// a peer that merges may come or go meanwhile.
func (d *writeBuffer) inPlace(r *Region) *db.DB {
	for _, e := range d.engines {
		if e.region == r {
			return e.db
		}
	}
	e := regionEngine{r, r.txDatabase()}
	d.engines = append(d.engines, e)
	if e.db != nil && d.tx == nil {
		d.tx, d.budget = e.db.Tx(), r.memory.Region.Table().Budget()
		d.used = d.budget.Used()
	}
	return e.db
}

// inPlaceGrowth returns by how many bytes the writes in place have made the data larger, or smaller.
func (d *writeBuffer) inPlaceGrowth() int64 {
	if !d.tx.HasWrites() {
		return 0
	}
	return d.budget.Used() - d.used
}

// A writeBufferKey is what a key will hold.
type writeBufferKey struct {
	element cache.Element    // its stamps only order the writes of the draft
	pending *collection.Edit // makes its value, if that is ever read
	last    *stepValue       // of its last write

	// The fork is changed in place unless the current command may still be reading it.
	fork    *collection.Collection
	command uint64
	lookups int
}

// What the parts of a draft take of the heap, beside keys and values.
const (
	stepBytes  = 48
	valueBytes = 112
	keyBytes   = 48
	entryBytes = 128
	forkBytes  = 1024
)

// maxReads bounds draft.read. A script that reads more keys takes too long to be repeated.
const maxReads = 1 << 16

// lookup returns what the draft makes of a key, if it has written that.
func (d *writeBuffer) lookup(k Key) (e *cache.Element, written bool) {
	key, written := d.keys[k]
	if key == nil {
		return nil, written || slices.Contains(d.cleared, k.Region)
	}
	if key.command != d.command {
		key.command, key.lookups = d.command, 0
	}
	key.lookups++
	if key.pending != nil {
		key.element.Value, key.pending = d.edited(key), nil
	}
	return &key.element, true
}

// noteRead follows a read of a region. The draft may be nil.
func (d *writeBuffer) noteRead(k Key, seen writeCondition) {
	if d == nil || k.Region.Ordered || len(d.read) >= maxReads { // all writers of an ordered region take the gate
		return
	}
	if _, known := d.read[k]; !known {
		d.read[k.Clone()] = seen
	}
}

// write adds a write that the region would accept. old is the element that an edit or a new lifetime is for.
func (d *writeBuffer) write(s *Session, k Key, cmd *cache.Command, old *cache.Element) {
	next := commitStep{key: k, op: cmd.Op, event: byte(cmd.Caller >> eventShift)}
	key, known := d.keys[k]
	if !known {
		d.bytes += keyBytes
	}
	if !slices.Contains(d.freedIn, k.Region) && freesCapacity(s, k, cmd) {
		d.freedIn = append(d.freedIn, k.Region)
	}
	switch cmd.Op {
	case cache.RemoveAll:
		maps.DeleteFunc(d.keys, func(other Key, _ *writeBufferKey) bool { return other.Region == k.Region })
		d.cleared = d.cleared.With(k.Region)
	case cache.Remove:
		d.keys[k] = nil
	default:
		if key == nil {
			key = new(writeBufferKey)
			d.keys[k] = key
			d.bytes += entryBytes
		}
		before := d.bytes
		needsStep := d.record(k, key, cmd, old, s.space.NamesEvents())
		d.stored += d.bytes - before
		d.preview(s.now, k, key, cmd, old)
		if !needsStep {
			return
		}
		next.value = key.last
	}
	d.steps = append(d.steps, next)
	d.bytes += stepBytes + len(k.Name)
}

// record puts a write into key.last, where it can together with the previous one. So a series of increments keeps
// one value, and one of pushes is few records in the log. named says that each write needs its keyspace event.
func (d *writeBuffer) record(k Key, key *writeBufferKey, cmd *cache.Command, old *cache.Element, named bool) (needsStep bool) {
	if d.supersedes(k, key.last, cmd) {
		d.bytes += len(cmd.Value.Bytes) - len(key.last.value.Bytes)
		key.last.value = cmd.Value
		return named
	}
	edit, isEdit := cmd.Value.Held.(*collection.Edit)
	if isEdit && !named && key.last != nil && k.Region.OrdersWrites() {
		extended := key.last.changes.Extend(edit)
		if extended {
			d.bytes += edit.Weight()
			return false
		}
	}
	v := new(stepValue)
	v.attr, v.depends = cmd.Attr, cmd.Depends
	v.baseExpiry, _ = old.Ends()
	key.last = v
	d.bytes += valueBytes
	switch {
	case cmd.Op == cache.Expire:
	case !isEdit:
		v.value, v.isText = cmd.Value, true
		d.bytes += len(cmd.Value.Bytes)
	case edit.Replaces():
		v.value = cmd.Value
		d.bytes += edit.Weight()
	default:
		v.changes, v.attr = edit.Changes(), nil
		d.bytes += edit.Weight()
	}
	return true
}

// supersedes reports whether a write stores a string in the same way as the last write of its key.
func (d *writeBuffer) supersedes(k Key, last *stepValue, cmd *cache.Command) bool {
	if last == nil || !last.isText || cmd.Op != cache.Put || cmd.Value.Form == cache.FormCollection {
		return false
	}
	if !k.Region.OrdersWrites() && d.steps[len(d.steps)-1].value != last {
		return false // peers apply the writes one by one, so their order shows
	}
	if last.attr == nil || cmd.Attr == nil {
		return last.attr == cmd.Attr
	}
	return *last.attr == *cmd.Attr
}

// preview makes key.element what the region will make of a write.
func (d *writeBuffer) preview(now int64, k Key, key *writeBufferKey, cmd *cache.Command, old *cache.Element) {
	present := cache.StampAt(now, 0)
	e := cache.Element{Key: k.Name, Value: cmd.Value, Attr: cmp.Or(cmd.Attr, k.Region.defaults), Stamp: present, Accessed: now}
	edit, isEdit := cmd.Value.Held.(*collection.Edit)
	switch {
	case cmd.Op == cache.Expire:
		e.Attr = e.Attr.WithLife(&e)
		e.Value, e.Stamp = old.Value, old.Stamp
	case isEdit && edit.Len() == 0:
		d.keys[k] = nil
	case isEdit:
		if !edit.Replaces() {
			e.Stamp.Time = max(present.Time, old.Stamp.Time+1)
		}
		if key.element.Value.Form == cache.FormBytes {
			d.bytes += forkBytes
		}
	}
	if key.element.Value.Form == cache.FormHash && cmd.Op == cache.Put {
		d.bytes -= len(key.element.Value.Bytes) // see edited
	}
	key.element, key.pending = e, edit
}

// edited returns the result of the pending edit, in the encoding that the region will choose.
func (d *writeBuffer) edited(key *writeBufferKey) cache.Value {
	edit := key.pending
	if edit.IsPlain() {
		if base := edit.Base(); base != key.fork || key.lookups > 1 || !base.IsPlain() {
			key.fork = base.ForkPlain()
		}
		key.fork.Perform(edit)
		key.fork.Restamp(key.element.Stamp)
		return key.fork.Value()
	}
	if flat, ok := edit.Flat(cache.Stamp{}, false, false); ok {
		d.bytes += len(flat.Bytes)
		return flat
	}
	members := edit.Base()
	if members != key.fork || key.lookups > 1 {
		members = members.Fork()
	}
	key.fork = members
	members.Apply(edit.Commit(members, key.element.Stamp, 0), 0)
	return members.Value()
}

// len returns the number of keys that a region will have in memory.
func (d *writeBuffer) len(now int64, r *Region) (n int) {
	cleared := slices.Contains(d.cleared, r)
	for k, key := range d.keys {
		if k.Region != r {
			continue
		}
		if key != nil {
			n++
		}
		if !cleared && k.inMemory(now) {
			n--
		}
	}
	if cleared {
		return n
	}
	return n + r.Len() // last, as the probes remove what has expired
}

// scan is Store.Scan with the writes of the draft. The keys that it has added come with the first call.
func (d *writeBuffer) scan(l keyLister, r *Region, from uint64, n int) (names []string, next uint64) {
	cleared := slices.Contains(d.cleared, r)
	if !cleared {
		names, next = l.scanStored(r, from, n)
	}
	added := func(k Key) bool { return cleared || !k.inMemory(l.Session.now) }
	names = slices.DeleteFunc(names, func(name string) bool {
		key, written := d.keys[Key{r, name}]
		return written && (key == nil || (from == 0 && added(Key{r, name}))) // that one is on a disk
	})
	if from != 0 {
		return names, next
	}
	for k, key := range d.keys {
		if k.Region == r && key != nil && added(k) {
			names = append(names, k.Name)
		}
	}
	return names, next
}

// sample replaces the keys that the draft has written, in a sample of a region, by some that it stores.
func (d *writeBuffer) sample(r *Region, names []string) []string {
	names = slices.DeleteFunc(names, func(name string) bool {
		_, written := d.lookup(Key{r, name})
		return written
	})
	visited := 0
	for k, key := range d.keys {
		if k.Region == r && key != nil {
			names = append(names, k.Name)
		}
		visited++
		if visited == sampleSize {
			break
		}
	}
	return names
}

// freesCapacity reports whether a write frees the room of a key, or lets that be evicted.
func freesCapacity(s *Session, k Key, cmd *cache.Command) bool {
	if cmd.Op == cache.Remove {
		return k.find(s, new(cache.Element))
	}
	return cmd.Op == cache.RemoveAll || (cmd.Attr != nil && !cmd.Attr.Eternal)
}

// mayHaveCapacity reports whether a region that is full now may have room for a key by the commit.
func (d *writeBuffer) mayHaveCapacity(k Key) bool {
	return d.keys[k] != nil || slices.Contains(d.freedIn, k.Region)
}

// hasEffect reports whether a commit would do anything.
func (d *writeBuffer) hasEffect() bool {
	return len(d.steps) > 0 || len(d.effects) > 0 || d.tx.HasWrites()
}

// reset empties the draft, and keeps the memory of a small one.
func (d *writeBuffer) reset() {
	if d.keys == nil || len(d.steps) > smallWriteBuffer || len(d.read) > smallWriteBuffer {
		*d = writeBuffer{keys: map[Key]*writeBufferKey{}, read: map[Key]writeCondition{}}
		return
	}
	clear(d.keys)
	clear(d.read)
	clear(d.steps)
	*d = writeBuffer{keys: d.keys, read: d.read, steps: d.steps[:0], freedIn: d.freedIn[:0], engines: d.engines[:0]}
}
