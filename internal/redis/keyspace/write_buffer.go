// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"maps"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A writeBuffer holds the writes of a transaction or script to cache regions and to regions with a
// tier, until the commit (write_buffer_commit.go). Only the transaction's own commands see these writes. No
// region, link, file, tier or watcher is touched before the commit, so a rollback simply drops the
// buffer.
//
// Ordered regions without a tier are written in place instead, and db.Tx undoes those writes.
type writeBuffer struct {
	keys map[Key]*writeBufferKey // the keys written so far; nil for a removed key
	// cleared holds the regions that the transaction has flushed.
	cleared Regions
	freedIn Regions                // regions in which a key was removed or given a TTL
	read    map[Key]writeCondition // versions read of keys that peers or other APIs can write meanwhile
	steps   []commitStep
	effects []func() // see Transaction.AtCommit

	bytes   int    // estimated heap size of the buffer
	stored  int    // the part of bytes taken by puts and edits
	command uint64 // number of the current command; see Transaction.NextCommand

	checked int // value of Transaction.bytes at the last memory check

	// engines records, for each region used so far, whether it is written in place.
	engines []regionEngine
	// tx and budget are nil unless a region is written in place. used is the budget's usage in
	// bytes before the first in-place write.
	tx     *db.Tx
	budget *store.Budget
	used   int64
}

// smallWriteBuffer is the largest number of steps or reads after which the buffer's memory is
// reused for the next transaction.
const smallWriteBuffer = 64

type regionEngine struct {
	region *Region
	db     *db.DB // nil if writes to the region are buffered
}

// inPlace returns the storage engine of r if the transaction writes r in place, and nil if the
// writes are buffered. A region can switch between the two, for example when a peer that merges
// writes connects. The first answer is therefore kept for the whole transaction.
func (d *writeBuffer) inPlace(r *Region) *db.DB {
	for _, e := range d.engines {
		if e.region == r {
			return e.db
		}
	}
	e := regionEngine{r, r.txDatabase()}
	d.engines = append(d.engines, e)
	if e.db != nil && d.tx == nil {
		d.tx, d.budget = e.db.Tx(), r.memory.Table.Budget()
		d.used = d.budget.Used()
	}
	return e.db
}

// inPlaceGrowth returns by how many bytes the in-place writes have grown the data. It is negative
// if they have shrunk it.
func (d *writeBuffer) inPlaceGrowth() int64 {
	if !d.tx.HasWrites() {
		return 0
	}
	return d.budget.Used() - d.used
}

// A writeBufferKey is the state that a key will have after the commit.
type writeBufferKey struct {
	element cache.Element    // its stamp only orders the writes within the buffer
	pending *collection.Edit // an edit that is applied to element when the key is next read
	last    *stepValue       // the key's last buffered write, which later writes may be merged into

	// fork is a private copy of the key's collection. It is edited in place unless the current
	// command may still be reading it. To detect that, the next two fields record the last command
	// that looked the key up, and how many times it did.
	fork    *collection.Collection
	command uint64
	lookups int
}

// Estimated heap sizes in bytes of the parts of a write buffer, not counting keys and values.
const (
	stepBytes  = 48
	valueBytes = 112
	keyBytes   = 48
	entryBytes = 128
	forkBytes  = 1024
)

// maxReads bounds writeBuffer.read. A script that reads more keys takes too long to be worth
// restarting.
const maxReads = 1 << 16

// lookup returns the buffered state of k. written is false if the transaction has not written k. If
// written is true and e is nil, the key was removed.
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

// noteRead records the version of k that the transaction first read, for conflict detection at
// commit. d may be nil.
func (d *writeBuffer) noteRead(k Key, seen writeCondition) {
	// An ordered region cannot conflict, because all its writers take the command lock.
	if d == nil || k.Region.Ordered || len(d.read) >= maxReads {
		return
	}
	if _, known := d.read[k]; !known {
		d.read[k.Clone()] = seen
	}
}

// write buffers a write that has already passed the region's checks. old is the element that an
// edit or a new TTL applies to.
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
		// Record the write for the commit, and update what later commands of the transaction read.
		before := d.bytes
		needsStep := d.record(k, key, cmd, old, s.space.NamesEvents())
		d.stored += d.bytes - before
		d.preview(s.now, k, key, cmd, old)
		// A write that was merged into an earlier step needs no step of its own.
		if !needsStep {
			return
		}
		next.value = key.last
	}
	d.steps = append(d.steps, next)
	d.bytes += stepBytes + len(k.Name)
}

// record stores a write in key.last, merging it with the key's previous write where possible. A
// series of increments then keeps one value, and a series of pushes becomes a few log records. If
// named is true, every write needs its own keyspace event. record reports whether the caller must
// add a step.
func (d *writeBuffer) record(k Key, key *writeBufferKey, cmd *cache.Command, old *cache.Element, named bool) (needsStep bool) {
	if d.supersedes(k, key.last, cmd) {
		d.bytes += len(cmd.Value.Bytes) - len(key.last.value.Bytes)
		key.last.value = cmd.Value
		return named
	}
	// Consecutive edits of a collection can be merged if no events are needed and the region has a
	// single write order.
	edit, isEdit := cmd.Value.Held.(*collection.Edit)
	if isEdit && !named && key.last != nil && k.Region.OrdersWrites() {
		extended := key.last.changes.Extend(edit)
		if extended {
			d.bytes += edit.Weight()
			return false
		}
	}
	// The write cannot be merged, so it gets its own payload.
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

// supersedes reports whether cmd can simply replace the value in last, the key's previous write:
// both store a string, with the same attributes.
func (d *writeBuffer) supersedes(k Key, last *stepValue, cmd *cache.Command) bool {
	if last == nil || !last.isText || cmd.Op != cache.Put || cmd.Value.Form == cache.FormCollection {
		return false
	}
	// Merging moves this write back to the position of the key's previous write.
	if !k.Region.OrdersWrites() && d.steps[len(d.steps)-1].value != last {
		// Peers of this region apply the writes one by one, so they could see this write before an
		// earlier write to another key.
		return false
	}
	if last.attr == nil || cmd.Attr == nil {
		return last.attr == cmd.Attr
	}
	return *last.attr == *cmd.Attr
}

// preview sets key.element to the element that the region will hold after cmd. An edit is left
// pending until the key is read.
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
		// Stop counting the flat hash that writeBuffer.edited added and this write replaces.
		d.bytes -= len(key.element.Value.Bytes)
	}
	key.element, key.pending = e, edit
}

// edited applies the key's pending edit and returns the result, in the encoding that the region
// will choose.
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
	if flat, ok := edit.Flat(cache.Stamp{}, false); ok {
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

// len returns the number of keys that r will have in memory after the commit.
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
	return n + r.Len() // Call Len last, because the probes above remove expired keys.
}

// scan returns about n key names of r and the next position, taking the buffered writes into
// account. All keys that the transaction has added are returned by the first call (from == 0).
func (d *writeBuffer) scan(l keyLister, r *Region, from uint64, n int) (names []string, next uint64) {
	cleared := slices.Contains(d.cleared, r)
	if !cleared {
		names, next = l.scanStored(r, from, n)
	}
	added := func(k Key) bool { return cleared || !k.inMemory(l.Session.now) }
	names = slices.DeleteFunc(names, func(name string) bool {
		key, written := d.keys[Key{r, name}]
		// Drop removed keys. Also drop a rewritten key that is stored only on disk: it counts as
		// added, so the loop below appends it.
		return written && (key == nil || (from == 0 && added(Key{r, name})))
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

// sample adjusts a sample of key names of r for the buffered writes. It removes the keys that the
// transaction has written, and adds some of the keys that it has stored.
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

// freesCapacity reports whether cmd removes an existing key, or sets a TTL, which makes the key
// evictable.
func freesCapacity(s *Session, k Key, cmd *cache.Command) bool {
	if cmd.Op == cache.Remove {
		return k.find(s, new(cache.Element))
	}
	return cmd.Op == cache.RemoveAll || (cmd.Attr != nil && !cmd.Attr.Eternal)
}

// mayHaveCapacity reports whether a region that is currently full may be able to store k at commit:
// the buffer already holds k, or has freed capacity in that region.
func (d *writeBuffer) mayHaveCapacity(k Key) bool {
	return d.keys[k] != nil || slices.Contains(d.freedIn, k.Region)
}

// hasEffect reports whether a commit would do anything.
func (d *writeBuffer) hasEffect() bool {
	return len(d.steps) > 0 || len(d.effects) > 0 || d.tx.HasWrites()
}

// reset empties the buffer. A small buffer keeps its memory for the next transaction.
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
