// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/mutant"
)

const (
	manyShards = 32
	// fewObjects is the bound up to which a table keeps one shard, and so the
	// exact order of a JCS policy even within one millisecond. Beyond it the
	// order between shards is exact to the millisecond.
	fewObjects = 4096
)

// A table is the memory of a region: sharded, and bounded by number and bytes. A writer holds the
// lock of its key from peek to store or drop, and calls evict after unlocking: until then the table
// may be over its bounds. Methods that are given a shard need its lock.
type table struct {
	policy      policy
	maxObjects  int   // < 0: unbounded
	maxBytes    int64 // ≤ 0: unbounded
	maxDead     int64 // tombstones
	seed        uint64
	onEvict     evictFunc
	onTouch     func(key string, at int64) // gets the first access in each touchPeriod; may be nil
	budget      *Budget                    // never nil
	hasCopies   bool                       // what is evicted is still on a disk, in a remote tier, or at its source
	hadVolatile atomic.Bool                // an element has had a lifetime
	marked      atomic.Bool                // see Region.Marked
	shards      []shard                    // a power of two of them
	traits      traitCache                 // also keeps what every read needs out of the cache line of the counters

	evicting  sync.Mutex // one at a time, else two that see one too many take two; taken before a shard's lock
	nextShard int        // of evictCold; guarded by evicting

	byTime timeIndex

	// The counters change under the lock of the entry that they count.
	elements  atomic.Int64 // live entries
	dead      atomic.Int64 // entries in any other state
	markers   atomic.Int64 // of these, those in the state evictedMarker
	bytes     atomic.Int64 // of live entries
	deadBytes atomic.Int64
	evictions atomic.Uint64 // of live entries
	unsent    atomic.Int64  // versions that patches hold back, in all shards

	restoring bool // the records of a journal say what was evicted; set only before the region is used

	timedHashes   atomic.Int64 // those in shard.deadlines
	expiredFields atomic.Uint64

	forBudget  atomic.Uint64 // of evictions, those for a Budget, here or at a peer
	overflowed atomic.Bool   // see Region.Overflowed
}

// newTable makes a table of so many shards, a power of two; see shardsFor.
func newTable(p policy, shards, maxObjects int, maxBytes int64, seed uint64, onEvict evictFunc) *table {
	return &table{
		policy: p, maxObjects: maxObjects, maxBytes: maxBytes, maxDead: maxTombstones,
		seed: seed, onEvict: onEvict, shards: make([]shard, shards), budget: noBudget,
	}
}

func shardsFor(maxObjects int) int {
	if maxObjects >= 0 && maxObjects <= fewObjects {
		return 1
	}
	return manyShards
}

// shard picks by the upper bits, the index by the lower ones.
func (t *table) shard(hash uint64) *shard { return &t.shards[int(hash>>32)&(len(t.shards)-1)] }

func (t *table) lock(hash uint64)   { t.shard(hash).lock() }
func (t *table) unlock(hash uint64) { t.shard(hash).unlock() }

// rlock locks a shard for hit. With byMRU a read changes the heap.
func (t *table) rlock(s *shard) {
	if t.policy == byMRU {
		s.lock()
		return
	}
	locked := s.mu.TryRLock()
	if !locked {
		s.rlock()
	}
}

func (t *table) runlock(s *shard) {
	if t.policy == byMRU {
		s.unlock()
	} else {
		s.mu.RUnlock()
	}
}

// hit returns the live entry of a key and counts the access. If it has expired, over is true and
// the caller drops it. If fields of it have, it is returned with over, and nothing is counted.
func (t *table) hit(s *shard, key string, hash uint64, now int64) (e *entry, over bool) {
	e, _ = s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live {
		s.misses.Add(1)
		return nil, false
	}
	if !e.attr.Eternal && e.expired(now) {
		s.expired.Add(1)
		return nil, true
	}
	if e.fieldsDue(now) {
		return e, true
	}
	s.hits.Add(1)
	t.touch(s, e, now)
	return e, false
}

// recordWrite records a write as an access. Replicas share the time of the last one.
func (t *table) recordWrite(s *shard, e *entry, accessed, now int64) {
	switch t.policy {
	case byStamp:
		e.accessed = uint64(accessed)<<tickBits | e.accessed&readBits
	case byFrequency:
		e.accessed = uint64(accessed)<<tickBits | usedRecently | min(e.uses()+1, maxUses)
	default:
		e.accessed = s.access(now)
	}
}

// touch notes an access, where anything depends on it.
func (t *table) touch(s *shard, e *entry, now int64) {
	switch {
	case t.policy == byFrequency:
		e.use(now)
	case t.policy == byMRU:
		_, slot := s.find(e.key(), e.hash)
		e.mark, e.accessed = true, s.access(now)
		s.rerank(t.policy, e, slot, e.state)
	case t.policy == byAccess:
		atomic.StoreUint64(&e.accessed, s.access(now))
	case t.policy == byStamp && t.budget.recordsReads() && isVolatile(e.attr):
		t.recordRead(e, now)
	case !e.attr.Eternal && e.attr.MaxIdle > 0:
		// Readers may race: the larger of two times within a tick is not worth a loop.
		old := atomic.LoadUint64(&e.accessed)
		accessed := uint64(now) << tickBits
		if accessed <= old {
			return
		}
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
		if !swapped || t.onTouch == nil || !e.shared {
			return
		}
		if e.touchPeriod(old) != e.touchPeriod(accessed) {
			t.onTouch(e.key(), now)
		}
	}
}

// peek returns what is held, in any state, without counting an access. It shares the value.
func (t *table) peek(key string, hash uint64) (rec record, found bool) {
	found = t.peekInto(&rec, key, hash)
	return rec, found
}

// peekInto is peek into a zero record.
func (t *table) peekInto(rec *record, key string, hash uint64) (found bool) {
	e, _ := t.shard(hash).find(key, uint32(hash))
	if e == nil || e.state == evictedMarker {
		return false
	}
	e.loadRecord(rec)
	return true
}

// evictedNewer reports whether a version newer than s is known to have been evicted.
func (t *table) evictedNewer(key string, hash uint64, s cache.Stamp) bool {
	if t.markers.Load() == 0 {
		return false
	}
	e, _ := t.shard(hash).find(key, uint32(hash))
	return e != nil && e.state == evictedMarker && s.Before(e.stamp())
}

// store makes a key hold rec. An element that would never fit is evicted at once.
func (t *table) store(rec record, hash uint64, now int64) {
	size := int64(len(rec.Key) + rec.Value.Size())
	neverFits := t.maxObjects == 0 || (t.maxBytes > 0 && size > t.maxBytes)
	if isLive(rec.State) && neverFits {
		t.drop(rec.Key, hash) // rather than everything else first
		t.onEvict(rec)
		return
	}
	s := t.shard(hash)
	e, slot := s.find(rec.Key, uint32(hash))
	t.storeAt(s, e, slot, &rec, hash, now)
}

// storeAt is store for an element that fits, with the result of find.
func (t *table) storeAt(s *shard, e *entry, slot uint32, rec *record, hash uint64, now int64) *entry {
	fresh, size := e == nil, int64(len(rec.Key)+rec.Value.Size())
	if fresh {
		if t.policy == byFrequency && t.maxObjects > 0 && !t.restoring {
			t.makeRoom(s, rec.Attr)
		}
		if !s.ranked && t.ranksEarly() {
			s.rankAll(t.policy)
		}
		e, slot = s.insert(uint32(hash))
	}
	was, writer := e.state, cache.NodeID(0)
	if !fresh {
		writer = e.orderStamp().Node
		s.byTime.remove(e)
	}
	if !fresh {
		t.weigh(s, e, -1)
	}
	t.recount(e, fresh, rec.State, size)
	e.fill(rec, &t.traits)
	t.weigh(s, e, 1)
	s.byTime.add(e)
	t.recordWrite(s, e, rec.Accessed, now)
	if s.ends != 0 && isLive(rec.State) {
		if at, ok := rec.Ends(); ok {
			s.ends = min(s.ends, at)
		}
	}
	if rec.State == cache.Tombstone && rec.shared {
		s.indexTombstone(rec.Stamp.Time, max(rec.purgeAfter, rec.Stamp.Time), slot)
	}
	if fresh {
		s.rank(t.policy, e, slot)
	} else if t.needsRerank(s, e, slot, was, writer) {
		s.rerank(t.policy, e, slot, was)
	}
	return e
}

// needsRerank reports whether an entry that was stored over one with the given state and writer
// cannot keep its rank, which must be a lower bound of its order (see rank.go).
func (t *table) needsRerank(s *shard, e *entry, slot uint32, was cache.State, writer cache.NodeID) bool {
	switch {
	case isLive(was) != isLive(e.state):
		return true // it belongs to the other heap
	case !s.ranked, t.policy == byFrequency:
		return false // it has no rank, or one that no write changes
	case t.policy == byArrival:
		return true // a put is an arrival, and this heap is not kept lazily
	case e.orderStamp().Node != writer:
		return true // the writer decides ties
	}
	return s.order(t.policy, e) < s.heapOf(e.state).ranks[s.pos[slot]]
}

// counted returns the counters of a state.
func (t *table) counted(s cache.State) (n, bytes *atomic.Int64) {
	if s == cache.Live {
		return &t.elements, &t.bytes
	}
	return &t.dead, &t.deadBytes
}

// recount notes that an entry is about to hold so many bytes in a state.
func (t *table) recount(e *entry, fresh bool, state cache.State, size int64) {
	n, bytes := t.counted(state)
	if !fresh && isLive(e.state) == isLive(state) {
		if d := size - e.size(); d != 0 { // the counters are shared by all shards
			bytes.Add(d)
		}
		if e.state == evictedMarker {
			t.markers.Add(-1)
		}
		return
	}
	if !fresh {
		t.uncount(e)
	}
	n.Add(1)
	bytes.Add(size)
}

func (t *table) drop(key string, hash uint64) {
	s := t.shard(hash)
	if e, slot := s.find(key, uint32(hash)); e != nil {
		t.remove(s, e, slot)
	}
}

func (t *table) remove(s *shard, e *entry, slot uint32) {
	t.uncount(e)
	t.weigh(s, e, -1)
	s.remove(slot)
}

func (t *table) uncount(e *entry) {
	if e.state == evictedMarker {
		t.markers.Add(-1)
	}
	n, bytes := t.counted(e.state)
	n.Add(-1)
	bytes.Add(-e.size())
}

// Tombstones that cannot be purged, as a member is away, are remembered up to
// these bounds. What is older is taken for removed where it was known to be here
// (Settings.Had). 64 Ki take 10 MiB with keys of 40 bytes.
const (
	maxTombstones     = 64 << 10
	maxTombstoneBytes = 16 << 20
)

func (t *table) tooManyTombstones() bool {
	return t.dead.Load() > t.maxDead || t.deadBytes.Load() > maxTombstoneBytes
}

// full reports whether there are more elements than allowed.
func (t *table) full() bool {
	n := t.elements.Load()
	if mutant.Off(mutant.TombstonesHaveOwnBound) {
		n += t.dead.Load()
	}
	if t.maxObjects >= 0 && n > int64(t.maxObjects) {
		return true
	}
	return t.maxBytes > 0 && t.bytes.Load() > t.maxBytes
}

func (t *table) size() (live, dead int, bytes int64) {
	return int(t.elements.Load()), int(t.dead.Load() - t.markers.Load()), t.bytes.Load()
}

func (t *table) stats(st *cache.Stats) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		st.Puts += s.puts
		s.mu.RUnlock()
		st.Hits += s.hits.Load()
		st.Misses += s.misses.Load()
		st.Expired += s.expired.Load()
	}
	st.Evictions = t.evictions.Load()
}
