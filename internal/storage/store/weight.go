// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/eviction"
)

// The weight of an entry is an estimate of the heap that it takes. TestWeightFollowsHeap compares
// these constants with the runtime's figures.
const (
	slotWeight      = 32 + 8 // the entry, and its cells in the index
	rankWeight      = 20     // of a slot, once the heaps are built
	ownAttrWeight   = 80     // attributes that no other entry shares
	ownTraitsWeight = 48
	boxWeight       = 96 // traits and extra
)

// Weight estimates the heap that a key and a value take, without the structure that indexes them.
// A Go value counts by its bytes, if it has been encoded.
func Weight(key string, v *cache.Value) int64 {
	weight := allocated(len(key) + len(v.Bytes))
	if c, ok := v.Held.(*collection.Collection); ok {
		weight += int64(c.Weight())
	}
	return weight
}

// payloadWeight is that of key, bytes and attributes.
func (e *Entry) payloadWeight() int64 {
	if e.extra != nil {
		size := len(e.extra.data)
		if e.head.Load()&extraCapacityBit != 0 {
			size = patchCapacity(size)
		}
		return boxedWeight(size, IsVolatile(e.attr))
	}
	weight := allocated(packedSize(e.head.Load()))
	if e.attr.LifeFrom > cache.OwnLife || isIndividual(e.attr) {
		weight += ownAttrWeight + ownTraitsWeight
	}
	return weight
}

func boxedWeight(size int, ownLife bool) int64 {
	if ownLife {
		return boxWeight + allocated(size) + ownAttrWeight
	}
	return boxWeight + allocated(size)
}

func (e *Entry) weight() int64 {
	weight := slotWeight + e.payloadWeight()
	if e.form != cache.FormCollection || e.extra == nil {
		return weight
	}
	if c, ok := e.extra.object.(*collection.Collection); ok {
		weight += int64(c.Weight())
	}
	return weight
}

// IsVolatile reports whether an element has a lifetime.
func IsVolatile(a *cache.Attributes) bool { return !a.Eternal && (a.MaxLife > 0 || a.MaxIdle > 0) }

// A shardTally has the weights of a shard, under its lock.
type shardTally struct {
	stampSum      uint64 // the sum of the stamps of the live entries that are shared; see Fingerprint
	live, dead    int64
	volatile      int   // live entries with a lifetime
	volatileBytes int64 // their part of live
	overhead      int64 // what no entry accounts for, as of the last call of reweigh
	unreported    int64 // the sum of the changes that the Budget does not have yet
}

// weigh adds an entry to the tally and the index of deadlines, or with the sign -1 takes it out.
func (t *Table) weigh(s *shard, e *Entry, sign int) {
	if e.LentKey() == t.marker {
		t.marked.Store(sign > 0 && e.state == cache.Live)
	}
	if e.form == cache.FormCollection {
		t.indexDeadline(s, e, sign)
	}
	if isLive(e.state) && e.shared {
		s.tally.stampSum += uint64(sign) * e.time
	}
	if isLive(e.state) && IsVolatile(e.attr) {
		s.tally.volatile += sign
		if !t.hadVolatile.Load() { // the load keeps the cache line shared
			t.hadVolatile.Store(true)
		}
	}
	t.addWeight(s, e, int64(sign)*e.weight())
}

func (y *shardTally) add(e *Entry, weight int64) {
	switch {
	case !isLive(e.state):
		y.dead += weight
	case IsVolatile(e.attr):
		y.live += weight
		y.volatileBytes += weight
	default:
		y.live += weight
	}
}

// addWeight notes that an entry has become heavier or lighter.
func (t *Table) addWeight(s *shard, e *Entry, delta int64) {
	s.tally.add(e, delta)
	if invariant.Enabled {
		s.tally.check()
	}
	s.tally.unreported += delta
	if grain := t.budget.reportThreshold.Load(); s.tally.unreported > grain || s.tally.unreported < -grain {
		t.reportWeight(s)
	}
}

func (t *Table) reportWeight(s *shard) {
	t.budget.Add(s.tally.unreported)
	if s.tally.unreported > 0 {
		t.budget.stored.Add(s.tally.unreported)
	}
	if t.replicationLog != nil {
		t.budget.addReplicated(s.tally.unreported)
	}
	s.tally.unreported = 0
}

// reweigh brings the Budget up to date, and adds what belongs to no entry.
func (t *Table) reweigh() {
	limit := t.budget.limit.Load()
	tight := t.budget.exceeded(limit / 2)
	if room := t.budget.replicaCapacity.Load(); t.replicationLog != nil && t.budget.exceedsReplicaCapacity(room/2) {
		limit, tight = min(room, cmp.Or(limit, room)), true
	}
	// Small shards are not compacted, so with more than this their free slots could fill a small limit for good.
	mostUnused := limit / 4 / int64(len(t.shards))
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		if s.count() == 0 && s.used > chunkSize {
			s.clear()
		} else if tight && s.sparse() {
			s.compact()
		}
		perSlot := int64(slotWeight)
		var spare int64
		if s.ranked {
			perSlot += rankWeight
			spare += int64(s.count()) * rankWeight
		}
		spare += min(int64(len(s.free))*perSlot, mostUnused)
		spare += s.spareIndex()
		s.tally.unreported += spare - s.tally.overhead
		s.tally.overhead = spare
		t.reportWeight(s)
		s.mu.Unlock()
	}
}

// spareIndex returns what a long index takes beyond slotWeight, as it does after it has doubled.
func (s *shard) spareIndex() int64 {
	const long = 1 << 15
	if len(s.index) < long {
		return 0
	}
	return max(4*int64(len(s.index))-8*int64(s.used), 0)
}

// Memory returns the heap that the elements and the tombstones take.
func (t *Table) Memory() (data, tombstones int64) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		data += s.tally.live + s.tally.overhead
		tombstones += s.tally.dead
		s.mu.RUnlock()
	}
	return data, tombstones
}

// Expiring counts the elements in memory that have a lifetime.
func (t *Table) Expiring() (n int) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		n += s.tally.volatile
		s.mu.RUnlock()
	}
	return n
}

// Fingerprint is equal for tables that hold the same writes. It costs a write one addition, and so covers neither
// values nor lifetimes.
func (t *Table) Fingerprint() (sum uint64) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		sum += s.tally.stampSum
		s.mu.RUnlock()
	}
	return sum
}

// Marked reports whether the table has an element with the key Config.Marker. It costs one load.
func (t *Table) Marked() bool { return t.marked.Load() }

// Evictable returns the part of Memory that the Budget may evict.
func (t *Table) Evictable() (bytes int64) {
	if t.Rule().Order == eviction.Never {
		return 0
	}
	all := t.hasCopies.Load() || t.Overflowed() || t.Rule().AllKeys
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		if all {
			bytes += s.tally.live + s.tally.overhead
		} else {
			bytes += s.tally.volatileBytes
		}
		s.mu.RUnlock()
	}
	return bytes
}

// Stored returns a value as a region holds it after a put at a time. It uses up the edit of a collection.
func Stored(v cache.Value, now int64) cache.Value {
	edit, isEdit := v.Held.(*collection.Edit)
	if !isEdit {
		return v
	}
	stamp := cache.StampAt(now, 1)
	if edit.IsPlain() {
		return edit.Result(edit.Base()).Value()
	}
	if flat, ok := edit.Flat(stamp, false, true); ok {
		return flat
	}
	return edit.Commit(edit.Base(), stamp, 0).Collect().Value()
}

// EntryWeight returns what a stored value counts against the Budget. ownLife says that the element shares
// its lifetime with no other.
func EntryWeight(key string, v *cache.Value, ownLife bool) int64 {
	rec := Record{Element: cache.Element{Value: *v}}
	if c := rec.Collection(); c != nil && c.Packable() {
		rec.Value = cache.Value{Bytes: borrow.String(c.AppendPacked(nil)), Form: cache.FormCollection}
	}
	v = &rec.Value
	size := len(key) + len(v.Bytes)
	switch {
	case v.Held != nil || size > MaxPrivate:
		return slotWeight + Weight(key, v) + boxedWeight(0, ownLife)
	case ownLife && v.Form == cache.FormBytes:
		size += 8
	case ownLife: // it has a LifeFrom
		size += 16
	}
	return slotWeight + allocated(headerSize+size)
}
