// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/mutant"
)

// eighth is the part of its idle time, counted from when it was written, that
// an access falls into: on every node the same, and another for each element,
// so that not all of them are told of at once.
func (e *entry) eighth(access uint64) int64 {
	return (int64(access>>tickBits) - e.stamp().UnixMilli()) / max(e.attr.MaxIdle.Milliseconds()/touchesPerIdle, 1)
}

const (
	manyShards = 32
	// fewObjects is the bound up to which a table keeps one shard, and so the
	// exact order of a JCS policy even within one millisecond. Beyond it the
	// order between shards is exact to the millisecond.
	fewObjects = 4096
)

// A table is the memory of a region: sharded, and bounded by number and bytes. A writer holds the
// lock of its key from peek to store or drop. Methods that are given a shard need its lock.
type table struct {
	policy     policy
	maxObjects int   // < 0: unbounded
	maxBytes   int64 // ≤ 0: unbounded
	maxDead    int64 // tombstones
	seed       uint64
	gone       gone
	told       func(key string, at int64) // of the first access in each eighth of an idle time; nil: they are not needed
	shards     []shard
	traits     traitCache // also keeps what every read needs out of the cache line of the counters

	evicting  sync.Mutex   // one at a time, else two that see one too many take two
	nextShard int          // of evictCold; guarded by evicting
	elements  atomic.Int64 // Live
	dead      atomic.Int64 // in any other state
	traces    atomic.Int64 // of these: pushedOut
	bytes     atomic.Int64 // of elements
	deadBytes atomic.Int64
	evictions atomic.Uint64 // of elements
}

// newTable makes a table of so many shards, a power of two; see shardsFor.
func newTable(p policy, shards, maxObjects int, maxBytes int64, seed uint64, g gone) *table {
	return &table{policy: p, maxObjects: maxObjects, maxBytes: maxBytes, maxDead: maxTombstones, seed: seed, gone: g, shards: make([]shard, shards)}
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
	} else if !s.mu.TryRLock() {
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
// the caller drops it.
func (t *table) hit(s *shard, key string, hash uint64, now int64) (e *entry, over bool) {
	if e, _ = s.find(key, uint32(hash)); e == nil || e.state != cache.Live {
		s.misses.Add(1)
		return nil, false
	}
	if !e.attr.Eternal && e.expired(now) {
		s.expired.Add(1)
		return nil, true
	}
	s.hits.Add(1)
	t.touch(s, e, now)
	return e, false
}

// written records a write as an access. Replicas share the time of the last one.
func (t *table) written(s *shard, e *entry, accessed, now int64) {
	switch t.policy {
	case byStamp:
		e.accessed = uint64(accessed) << tickBits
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
	case !e.attr.Eternal && e.attr.MaxIdle > 0:
		// Readers may race: the larger of two times within a tick is not worth a loop.
		old := atomic.LoadUint64(&e.accessed)
		if a := uint64(now) << tickBits; a > old && atomic.CompareAndSwapUint64(&e.accessed, old, a) &&
			t.told != nil && e.shared && e.eighth(old) != e.eighth(a) {
			t.told(e.key(), now)
		}
	}
}

// peek returns what is held, in any state, without counting an access.
func (t *table) peek(key string, hash uint64) (held, bool) {
	e, _ := t.shard(hash).find(key, uint32(hash))
	if e == nil || e.state == pushedOut {
		return held{}, false
	}
	return e.version(), true
}

// evictedNewer reports whether a version newer than s is known to have been evicted.
func (t *table) evictedNewer(key string, hash uint64, s cache.Stamp) bool {
	if t.traces.Load() == 0 {
		return false
	}
	e, _ := t.shard(hash).find(key, uint32(hash))
	return e != nil && e.state == pushedOut && s.Before(e.stamp())
}

func (t *table) store(h held, hash uint64, now int64) {
	size := int64(len(h.Key) + h.Value.Size())
	if isLive(h.State) && (t.maxObjects == 0 || t.maxBytes > 0 && size > t.maxBytes) {
		t.drop(h.Key, hash) // what would never fit need not push out everything else first
		t.gone(h)
		return
	}
	s := t.shard(hash)
	e, slot := s.find(h.Key, uint32(hash))
	t.storeAt(s, e, slot, &h, hash, now)
}

// storeAt is store for an element that fits, with the result of find.
func (t *table) storeAt(s *shard, e *entry, slot uint32, h *held, hash uint64, now int64) *entry {
	fresh, size := e == nil, int64(len(h.Key)+h.Value.Size())
	if fresh {
		if t.policy == byFrequency && t.maxObjects > 0 {
			t.makeRoom(s)
		}
		if !s.ranked && t.ranksEarly() {
			s.rankAll(t.policy)
		}
		e, slot = s.insert(uint32(hash))
	}
	was, writer := e.state, cache.NodeID(0)
	if !fresh {
		writer = e.place().Node
	}
	t.recount(e, fresh, h.State, size)
	e.fill(h, &t.traits)
	t.written(s, e, h.Accessed, now)
	if s.ends != 0 && isLive(h.State) {
		if at, ok := h.Ends(); ok {
			s.ends = min(s.ends, at)
		}
	}
	if h.State == cache.Tombstone && h.shared {
		s.indexTombstone(h.Stamp.Time, max(h.until, h.Stamp.Time), slot)
	}
	switch {
	case fresh:
		s.rank(t.policy, e, slot)
	case !s.ranked || t.policy == byArrival || t.policy == byFrequency || e.place().Node != writer || isLive(was) != isLive(h.State) || t.policy.order(e) < s.heapOf(h.State).ranks[s.pos[slot]]:
		s.rerank(t.policy, e, slot, was)
	}
	return e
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
		if e.state == pushedOut {
			t.traces.Add(-1)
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
		t.forget(s, e, slot)
	}
}

func (t *table) forget(s *shard, e *entry, slot uint32) {
	t.uncount(e)
	s.remove(slot)
}

func (t *table) uncount(e *entry) {
	if e.state == pushedOut {
		t.traces.Add(-1)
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
	return t.maxObjects >= 0 && n > int64(t.maxObjects) ||
		t.maxBytes > 0 && t.bytes.Load() > t.maxBytes
}

// each yields every element. Writers of one shard at a time wait.
func (t *table) each(yield func(h held) bool) {
	for i := range t.shards {
		if !t.eachIn(&t.shards[i], yield) {
			return
		}
	}
}

// pause lets others have the lock during a long pass. A key that is removed and put again meanwhile
// may come twice, which the comparison of replicas could not bear.
func (t *table) pause(lock sync.Locker, slot uint32) {
	if slot%1024 == 1023 && t.policy != byStamp {
		lock.Unlock()
		lock.Lock()
	}
}

func (t *table) eachIn(s *shard, yield func(h held) bool) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for slot := range s.used { // in the order of memory, not of the heap
		if t.pause(s.mu.RLocker(), slot); slot >= s.used {
			break
		}
		if e := s.at(slot); !e.free() && e.state != pushedOut && !yield(e.version()) {
			return false
		}
	}
	return true
}

// sweep applies the verdict of judge to every element, under its lock, and counts the dropped
// ones. judge may clear h.under of an element that it keeps.
func (t *table) sweep(judge func(h *held) verdict) int {
	n := 0
	for i := range t.shards {
		n += t.sweepShard(&t.shards[i], judge)
	}
	return n
}

func (t *table) sweepShard(s *shard, judge func(h *held) verdict) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var h held // here, since judge makes it escape
	for slot := range s.used {
		if t.pause(&s.mu, slot); slot >= s.used {
			break
		}
		e := s.at(slot)
		if e.free() || e.state == pushedOut { // a free slot, or a trace
			continue
		}
		h = e.version()
		switch judge(&h) {
		case drop:
			t.forget(s, e, slot)
			n++
		case tombstone:
			t.strip(s, e, slot, cache.Tombstone)
			s.indexTombstone(e.time, e.time, slot)
		case uncover:
			if t.strip(s, e, slot, e.under().state); e.state == cache.Tombstone {
				s.indexTombstone(e.time, e.time, slot)
			}
		case keep:
			if u := e.under(); u != nil && h.under == nil {
				e.extra.under = nil
				s.rerank(t.policy, e, slot, e.state)
			}
		}
	}
	if n > 0 && s.count() == 0 {
		s.clear()
	}
	return n
}

// strip leaves of an entry what peers know, without a value: the tombstone of
// that, or, if the entry hides it, its place in the digest.
func (t *table) strip(s *shard, e *entry, slot uint32, state cache.State) {
	was := e.state
	t.recount(e, false, state, int64(e.keyLen))
	stamp, attr := e.place(), e.attr
	if state == pushedOut {
		attr = &cache.DefaultAttributes
	} else if u := e.under(); u != nil {
		attr = u.attr
	}
	e.time, e.traits = stamp.Time, t.traits.get(attr, stamp.Node, extra{})
	e.form = cache.FormBytes
	e.setData(strings.Clone(e.key()))
	e.state, e.shared, e.mark = state, state != pushedOut, false
	s.rerank(t.policy, e, slot, was)
}

func (t *table) clear(dropped func(h *held)) {
	t.sweep(func(h *held) verdict { dropped(h); return drop })
}

func (t *table) size() (live, dead int, bytes int64) {
	return int(t.elements.Load()), int(t.dead.Load() - t.traces.Load()), t.bytes.Load()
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

// due calls over with the expired elements. It skips shards that can have none.
func (t *table) due(now int64, over func(key string)) {
	for i := range t.shards {
		t.shards[i].due(now, over)
	}
}

func (s *shard) due(now int64, over func(key string)) {
	s.mu.RLock() // readers do not look at ends, and one pass runs at a time
	defer s.mu.RUnlock()
	if now < s.ends {
		return
	}
	next := int64(math.MaxInt64)
	for slot := range s.used {
		e := s.at(slot)
		if e.free() || e.attr.Eternal || !isLive(e.state) {
			continue
		}
		el := e.version()
		if at, ok := el.Ends(); ok && at <= now {
			over(el.Key)
		} else if ok {
			next = min(next, at)
		}
	}
	s.ends = next
}
