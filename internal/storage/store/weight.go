// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/eviction"
)

// The weight of an entry is an estimate of the heap that it takes. TestWeightFollowsHeap compares
// these constants with the runtime's figures.
const (
	slotWeight      = 32 + 8 // the entry, and its share of the index
	rankWeight      = 20     // extra bytes per slot once the eviction heaps are built
	rootWeight      = 10     // extra bytes for each entry of a shard beyond visibleSlots
	ownAttrWeight   = 80     // attributes that no other entry shares
	ownTraitsWeight = 48
	boxWeight       = 96 // the traits and extra structs of an entry that is not packed
)

// Weight estimates the heap used by a key and a value, excluding the entry and the index. A Go
// value counts only by its encoded bytes, if it has been encoded.
func Weight(key string, v *cache.Value) int64 {
	weight := allocated(len(key) + len(v.Bytes))
	if c, ok := v.Held.(*collection.Collection); ok {
		weight += int64(c.Weight())
	}
	return weight
}

// payloadWeight estimates the heap used by the entry's key, value bytes and attributes.
func (e *Entry) payloadWeight() int64 {
	if e.extra != nil {
		size := len(e.extra.data)
		if e.head.Load()&extraCapacityBit != 0 {
			size = patchCapacity(size)
		}
		weight := boxedWeight(size, IsVolatile(e.attr))
		if key := e.extra.separateKey; key != nil {
			weight += allocated(len(*key))
		}
		return weight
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

// IsVolatile reports whether an element with attributes a can expire, through either a TTL or an
// idle timeout.
func IsVolatile(a *cache.Attributes) bool { return !a.Eternal && (a.MaxLife > 0 || a.MaxIdle > 0) }

// A shardTally holds the running totals of a shard. It is guarded by the shard's lock.
type shardTally struct {
	// sum of the stamp times of the live entries that peers also hold; see Fingerprint
	stampSum uint64
	// Total weight of the live entries, and of all other entries, in bytes.
	live, dead    int64
	volatile      int   // number of live entries with a TTL
	volatileBytes int64 // weight of the live entries with a TTL
	// overhead is the weight of free slots, heaps and spare index space, as of the last reweigh, and
	// of the roots.
	overhead   int64
	unreported int64 // net change in weight that has not been added to the Budget yet
}

// weigh adds e to the shard's tally and deadline index if sign is 1, and removes e if sign is -1.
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
		if !t.hadVolatile.Load() { // check first, so that the cache line is not written every time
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

// addWeight records that e's weight has changed by delta, and updates the Budget once the shard's
// unreported change exceeds the threshold.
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

// weighRoot accounts for the root of an entry that has just been given a slot (sign 1), or is about
// to lose its slot (sign -1). The weight depends only on the number of entries, and not on their slots or
// addresses, so that replicas and simulations agree on it. For the same reason, a build without hidden chunks counts
// roots too.
func (s *shard) weighRoot(sign int64) {
	if s.count() > visibleSlots {
		s.tally.overhead += sign * rootWeight
		s.tally.unreported += sign * rootWeight
	}
}

// reportWeight passes the unreported change in the weight of a shard's entries to the Budget.
func (t *Table) reportWeight(s *shard) {
	if s.tally.unreported > 0 && !t.loading.Load() {
		t.budget.stored.Add(s.tally.unreported)
	}
	t.addToBudget(s.tally.unreported)
	s.tally.unreported = 0
}

func (t *Table) addToBudget(bytes int64) {
	t.budget.Add(bytes)
	if t.replicationLog != nil {
		t.budget.addReplicated(bytes)
	}
}

// SetLoading sets whether the table is being filled with existing data, from files or by a full
// sync. Budget.Stored does not count that data. SetLoading must not be called under a shard's lock.
func (t *Table) SetLoading(loading bool) {
	if t.loading.Load() == loading {
		return
	}
	// Report the pending weights first, so that they are attributed to the phase that is ending.
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		t.reportWeight(s)
		s.mu.Unlock()
	}
	t.loading.Store(loading)
}

// An occasion says on whose time reweigh runs.
type occasion uint8

const (
	inWrite      occasion = iota // a client is waiting, so each shard gets at most one step of compaction
	inBackground                 // compactions and resizes are completed
)

// reweigh recomputes each shard's overhead (memory that belongs to no entry), and reports the
// shard's weight to the Budget. If memory is more than half full, it also compacts sparse shards.
func (t *Table) reweigh(when occasion) {
	limit := t.budget.limit.Load()
	tight := t.budget.exceeded(limit / 2)
	if room := t.budget.replicaCapacity.Load(); t.replicationLog != nil && t.budget.exceedsReplicaCapacity(room/2) {
		limit, tight = min(room, cmp.Or(limit, room)), true
	}
	// Small shards are never compacted, so cap the weight of their free slots. Otherwise those
	// slots could fill a small limit permanently.
	mostUnused := limit / 4 / int64(len(t.shards))
	steps := 1
	if when == inBackground {
		steps = allSteps
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		if s.count() == 0 && s.used > chunkSize {
			s.clear()
		} else if tight && (s.compacting || s.sparse()) {
			s.compact(steps)
		}
		if when == inBackground {
			s.finishResize()
		}
		// The overhead consists of the roots, the eviction heaps, the free slots and unused index space.
		perSlot := int64(slotWeight)
		spare := int64(max(s.count()-visibleSlots, 0)) * rootWeight
		if s.ranked {
			perSlot += rankWeight
			spare += int64(s.count()) * rankWeight
		}
		spare += min(int64(s.free.count)*perSlot, mostUnused)
		spare += s.spareIndex()
		t.addToBudget(spare - s.tally.overhead)
		s.tally.overhead = spare
		t.reportWeight(s)
		s.mu.Unlock()
	}
}

// spareIndex returns the bytes that a large index uses beyond what slotWeight covers, as happens
// during a resize, and right after the index has doubled.
func (s *shard) spareIndex() int64 {
	if len(s.index.cells) < largeIndex {
		return 0
	}
	cells := len(s.index.cells) + len(s.resize.next.cells)
	return max(4*int64(cells)-8*int64(s.used), 0)
}

// Memory returns the estimated heap use of the table's elements and of its tombstones, in bytes.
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

// Expiring returns the number of elements in memory that have a TTL.
func (t *Table) Expiring() (n int) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		n += s.tally.volatile
		s.mu.RUnlock()
	}
	return n
}

// Fingerprint returns a checksum that is equal for tables that hold the same writes. It is the sum
// of the stamp times, which costs one addition per write, so it does not cover values or TTLs.
func (t *Table) Fingerprint() (sum uint64) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		sum += s.tally.stampSum
		s.mu.RUnlock()
	}
	return sum
}

// Marked reports whether the table has an element with the key Config.Marker. It costs one atomic
// load.
func (t *Table) Marked() bool { return t.marked.Load() }

// Evictable estimates the part of Memory that eviction could free, whether for the Budget or for
// the bounds of a table that has overflowed (see Overflowed).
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

// Stored returns the value that a region would hold after v is put at time now. If v is a
// collection.Edit, the edit is consumed.
func Stored(v cache.Value, now int64) cache.Value {
	edit, isEdit := v.Held.(*collection.Edit)
	if !isEdit {
		return v
	}
	stamp := cache.StampAt(now, 1)
	if edit.IsPlain() {
		return edit.Result(edit.Base()).Value()
	}
	if flat, ok := edit.Flat(stamp, true); ok {
		return flat
	}
	return edit.Commit(edit.Base(), stamp, 0).Collect().Value()
}

// EntryWeight returns how many bytes a value would count against the Budget once stored under key.
// ownLife is true if the element has its own TTL rather than the region's.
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
	case ownLife: // a collection's TTL also stores LifeFrom
		size += 16
	}
	return slotWeight + allocated(headerSize+size)
}
