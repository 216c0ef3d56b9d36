// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/invariant"
)

const (
	// MaxShards is the largest number of shards, for state that an owner keeps by ShardOf.
	MaxShards = 32

	// fewObjects is the bound up to which a table keeps one shard, and so the
	// exact order of a JCS policy even within one millisecond. Beyond it the
	// order between shards is exact to the millisecond.
	fewObjects = 4096
)

// A Table is the memory of a region: sharded, and bounded by number and bytes. A writer holds the
// lock of its key from Peek to Store or Drop, and calls Evict after unlocking: until then the table
// may be over its bounds. Methods that are given a shard need its lock.
type Table struct {
	policy         Policy
	maxObjects     int   // < 0: unbounded
	maxBytes       int64 // ≤ 0: unbounded
	tombstoneLimit int64 // tombstones
	seed           uint64
	hooks          Hooks
	replicationLog Order // may be nil
	attrs          *Attributes
	class          evictionClass
	marker         string
	sampler        Sampler // beside the fields that Get reads anyway
	writeSampler   Sampler
	budget         *Budget                    // never nil
	hasCopies      atomic.Bool                // what is evicted is still on a disk, in a remote tier, or at its source
	rule           atomic.Pointer[activeRule] // never nil
	tierPosition   atomic.Pointer[Position]   // nil without a backing tier
	hadVolatile    atomic.Bool                // an element has had a lifetime
	marked         atomic.Bool                // see Marked
	shards         []shard                    // a power of two of them
	traits         traitCache                 // also keeps what every read needs out of the cache line of the counters

	evicting  sync.Mutex // one at a time, else two that see one too many take two; taken before a shard's lock
	nextShard int        // of evictCold; guarded by evicting

	pool       victimPool  // of evictByRule; guarded by evicting
	hasReports atomic.Bool // see TakeUses

	byTime             timeIndex
	expiring           sync.Mutex // held by ExpireDue; taken before a shard's lock
	watchers           Watchers
	forgot             HighWater // see Forgot
	removals, received atomic.Uint64

	// The counters change under the lock of the entry that they count.
	elements  atomic.Int64 // live entries
	dead      atomic.Int64 // entries in any other state
	markers   atomic.Int64 // of these, those in the state evictedMarker
	bytes     atomic.Int64 // of live entries
	deadBytes atomic.Int64
	evictions atomic.Uint64 // of live entries
	expiredAt HighWater     // see ExpiredAfter

	restoring bool // the records of a journal say what was evicted; set only before the region is used

	timedHashes   atomic.Int64 // those in shard.deadlines
	expiredFields atomic.Uint64

	budgetEvictions atomic.Uint64 // of evictions, those for a Budget, and by EvictOlder
	overflowed      atomic.Bool   // see Overflowed
}

// New makes a table, and adds it to its Budget.
func New(c Config) *Table {
	t := &Table{
		policy: c.Policy, maxObjects: c.MaxObjects, maxBytes: c.MaxBytes, tombstoneLimit: cmp.Or(c.MaxTombstones, maxTombstones),
		seed: c.Seed, hooks: c.Hooks, replicationLog: c.Order, budget: cmp.Or(c.Budget, NoBudget), marker: c.Marker,
		attrs: newAttributes(&c.Attr), shards: make([]shard, cmp.Or(c.Shards, shardsFor(c.MaxObjects))),
	}
	t.traits.attrs = t.attrs
	t.hasCopies.Store(c.HasCopies)
	t.rule.Store(new(activeRule))
	if c.Session {
		t.class = sessions
	}
	for i := range t.shards {
		t.shards[i].seed, t.shards[i].number = c.Seed, i
		t.shards[i].sparesPermanent = t.sparesPermanent()
	}
	if c.Budget != nil {
		c.Budget.register(t)
	}
	return t
}

// Attributes returns the maker of the attributes of the table's elements.
func (t *Table) Attributes() *Attributes { return t.attrs }

// Budget returns the one that the table counts against. It is never nil.
func (t *Table) Budget() *Budget { return t.budget }

// SetRestoring says whether files are being read, whose records say themselves what was evicted. It
// must not be called while the table is in use.
func (t *Table) SetRestoring(restoring bool) { t.restoring = restoring }

func shardsFor(maxObjects int) int {
	if maxObjects >= 0 && maxObjects <= fewObjects {
		return 1
	}
	return MaxShards
}

// Hash returns the hash of a key, which the methods that take one expect.
func (t *Table) Hash(key string) uint64 { return xxh3.HashStringSeed(key, t.seed) }

// ShardOf returns the number of a key's shard. That goes by the upper bits, the index by the lower ones.
func (t *Table) ShardOf(hash uint64) int { return int(hash>>32) & (len(t.shards) - 1) }

func (t *Table) shard(hash uint64) *shard { return &t.shards[t.ShardOf(hash)] }

// Lock locks the shard of a key for writing.
func (t *Table) Lock(hash uint64) { t.shard(hash).lock() }

// Unlock ends Lock.
func (t *Table) Unlock(hash uint64) { t.shard(hash).unlock() }

// LockEach calls f with the number of each shard in turn, under its lock.
func (t *Table) LockEach(f func(shard int)) {
	for i := range t.shards {
		t.shards[i].lock()
		f(i)
		t.shards[i].unlock()
	}
}

// lockAll keeps all readers, writers and evictions out until unlockAll.
func (t *Table) lockAll() {
	t.evicting.Lock()
	for i := range t.shards {
		t.shards[i].lock()
	}
}

func (t *Table) unlockAll() {
	for i := range t.shards {
		t.shards[i].unlock()
	}
	t.evicting.Unlock()
}

// rlock locks a shard for hit. With ByMRU a read changes the heap.
func (t *Table) rlock(s *shard) {
	if t.policy == ByMRU {
		s.lock()
		return
	}
	locked := s.mu.TryRLock()
	if !locked {
		s.rlock()
	}
}

func (t *Table) runlock(s *shard) {
	if t.policy == ByMRU {
		s.unlock()
	} else {
		s.mu.RUnlock()
	}
}

// recordWrite records a write as an access. Replicas share the time of the last one.
func (t *Table) recordWrite(s *shard, e *Entry, accessed, now int64) {
	if r := t.rule.Load(); r.tracksUses {
		r.trackWrite(e, accessed)
		return
	}
	switch t.policy {
	case ByStamp:
		e.accessed = uint64(accessed)<<tickBits | e.accessed&readBits
	case ByFrequency:
		e.accessed = uint64(accessed)<<tickBits | usedRecently | min(e.uses()+1, maxUses)
	default:
		e.accessed = s.nextAccessTime(now)
	}
}

// touch notes an access, where anything depends on it.
func (t *Table) touch(s *shard, e *Entry, now int64) {
	switch r := t.rule.Load(); {
	case r.tracksUses:
		t.trackRead(s, e, now)
	case t.policy == ByFrequency:
		e.use(now)
	case t.policy == ByMRU:
		_, slot := s.find(e.LentKey(), s.hashOf(e))
		read := *e.traits
		read.mark = true
		t.traits.change(e, read)
		e.accessed = s.nextAccessTime(now)
		s.rerank(t.policy, e, slot, e.state)
	case t.policy == ByAccess:
		atomic.StoreUint64(&e.accessed, s.nextAccessTime(now))
	case t.policy == ByStamp && t.budget.recordsReads() && IsVolatile(e.attr):
		t.recordRead(e, now)
	case !e.attr.Eternal && e.attr.MaxIdle > 0:
		// Readers may race: the larger of two times within a tick is not worth a loop.
		old := atomic.LoadUint64(&e.accessed)
		accessed := uint64(now) << tickBits
		if accessed <= old {
			return
		}
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
		if !swapped || t.hooks.Touched == nil || !e.shared {
			return
		}
		if e.touchPeriod(old) != e.touchPeriod(accessed) {
			t.hooks.Touched(e.CopyOfKey(), now)
		}
	case r.Database && t.policy == ByStamp && !t.hasCopies.Load():
		e.noteRead(now)
	}
}

// Peek returns what is held, in any state, without counting an access. It shares the value.
func (t *Table) Peek(key string, hash uint64) (rec Record, found bool) {
	found = t.PeekInto(&rec, key, hash)
	return rec, found
}

// Lookup is Peek for a caller that has not locked the key.
func (t *Table) Lookup(key string) (rec Record, found bool) {
	hash := t.Hash(key)
	t.Lock(hash)
	defer t.Unlock(hash)
	return t.Peek(key, hash)
}

// PeekInto is Peek into a zero record.
func (t *Table) PeekInto(rec *Record, key string, hash uint64) (found bool) {
	e, _ := t.shard(hash).find(key, uint32(hash))
	if e == nil || e.state == evictedMarker {
		return false
	}
	e.loadRecord(rec)
	return true
}

// EvictedNewer reports whether a version newer than s is known to have been evicted.
func (t *Table) EvictedNewer(key string, hash uint64, s cache.Stamp) bool {
	if t.markers.Load() == 0 {
		return false
	}
	e, _ := t.shard(hash).find(key, uint32(hash))
	return e != nil && e.state == evictedMarker && s.Before(e.Stamp())
}

// Store makes a key hold rec. An element that would never fit is evicted at once.
func (t *Table) Store(rec Record, hash uint64, now int64) {
	if isLive(rec.State) && t.neverFits(int64(len(rec.Key)+rec.Value.Size()), rec.Attr) {
		t.Drop(rec.Key, hash) // rather than everything else first
		if t.evictsInLog() {
			t.hooks.Lost(rec, rec.SharedVersion())
		} else {
			t.hooks.Evicted(rec)
		}
		return
	}
	s := t.shard(hash)
	e, slot := s.find(rec.Key, uint32(hash))
	t.storeAt(s, e, slot, &rec, hash, now)
}

func (t *Table) neverFits(size int64, attr *cache.Attributes) bool {
	exceeds := t.maxObjects == 0 || (t.maxBytes > 0 && size > t.maxBytes)
	return exceeds && t.Role() != Replica && t.mayDrop(attr) && t.Stored() == nil
}

// storeAt is Store for an element that fits, with the result of find.
func (t *Table) storeAt(s *shard, e *Entry, slot uint32, rec *Record, hash uint64, now int64) (*Entry, uint32) {
	if invariant.Enabled {
		s.checkWrite(rec)
	}
	fresh, size := e == nil, int64(len(rec.Key)+rec.Value.Size())
	if fresh {
		if t.policy == ByFrequency && t.maxObjects > 0 && !t.restoring && !t.rule.Load().governsBounds {
			t.evictBeforeInsert(s, rec.Attr)
		}
		if !s.ranked && t.ranksEarly() {
			s.rankAll(t.policy)
		}
		e, slot = s.insert(uint32(hash))
	}
	s.beforeChange(slot)
	s.newest = max(s.newest, rec.Stamp.Time, rec.OrderStamp().Time)
	was, writer := cache.Live, cache.NodeID(0)
	if !fresh {
		was, writer = e.state, e.OrderStamp().Node
		s.byTime.remove(e)
		t.weigh(s, e, -1)
	}
	t.recount(e, fresh, rec.State, size)
	t.fill(e, rec)
	t.weigh(s, e, 1)
	s.byTime.add(e)
	t.recordWrite(s, e, rec.Accessed, now)
	if isLive(rec.State) {
		s.noteExpiry(&rec.Element)
	}
	if rec.State == cache.Tombstone && rec.Shared {
		s.indexTombstone(rec.Stamp.Time, max(rec.PurgeAfter, rec.Stamp.Time), slot)
	}
	if fresh {
		s.rank(t.policy, e, slot)
	} else if t.needsRerank(s, e, slot, was, writer) {
		s.rerank(t.policy, e, slot, was)
	}
	return e, slot
}

// needsRerank reports whether an entry that was stored over one with the given state and writer
// cannot keep its rank, which must be a lower bound of its order (see rank.go).
func (t *Table) needsRerank(s *shard, e *Entry, slot uint32, was cache.State, writer cache.NodeID) bool {
	switch {
	case isLive(was) != isLive(e.state):
		return true // it belongs to the other heap
	case !s.ranked, t.policy == ByFrequency:
		return false // it has no rank, or one that no write changes
	case t.policy == ByArrival:
		return true // a put is an arrival, and this heap is not kept lazily
	case e.OrderStamp().Node != writer:
		return true // the writer decides ties
	}
	return s.order(t.policy, e) < s.heapOf(e.state).ranks[s.pos[slot]]
}

// countersFor returns the counters of a state.
func (t *Table) countersFor(s cache.State) (n, bytes *atomic.Int64) {
	if s == cache.Live {
		return &t.elements, &t.bytes
	}
	return &t.dead, &t.deadBytes
}

// recount notes that an entry is about to hold so many bytes in a state.
func (t *Table) recount(e *Entry, fresh bool, state cache.State, size int64) {
	n, bytes := t.countersFor(state)
	if !fresh && isLive(e.state) == isLive(state) {
		if d := size - e.Size(); d != 0 { // the counters are shared by all shards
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

// Drop makes a key hold nothing.
func (t *Table) Drop(key string, hash uint64) {
	s := t.shard(hash)
	if e, slot := s.find(key, uint32(hash)); e != nil {
		t.remove(s, e, slot)
	}
}

func (t *Table) remove(s *shard, e *Entry, slot uint32) {
	s.beforeChange(slot)
	t.uncount(e)
	t.weigh(s, e, -1)
	s.remove(slot)
}

func (t *Table) uncount(e *Entry) {
	if e.state == evictedMarker {
		t.markers.Add(-1)
	}
	n, bytes := t.countersFor(e.state)
	n.Add(-1)
	bytes.Add(-e.Size())
}

// Tombstones that are not purged are kept up to these bounds. 64 Ki take 10 MiB with keys of 40 bytes.
const (
	maxTombstones     = 64 << 10
	maxTombstoneBytes = 16 << 20
)

func (t *Table) tooManyTombstones() bool {
	return t.dead.Load() > t.tombstoneLimit || t.deadBytes.Load() > maxTombstoneBytes
}

// full reports whether there are more elements than allowed.
func (t *Table) full() bool {
	n := t.elements.Load()
	if t.maxObjects >= 0 && n > int64(t.maxObjects) {
		return true
	}
	return t.maxBytes > 0 && t.bytes.Load() > t.maxBytes
}

// BoundsBytes reports whether the table has a Config.MaxBytes.
func (t *Table) BoundsBytes() bool { return t.maxBytes > 0 }

// Counts returns the numbers of elements and of tombstones, and the bytes of the former.
func (t *Table) Counts() (live, dead int, bytes int64) {
	return int(t.elements.Load()), int(t.dead.Load() - t.markers.Load()), t.bytes.Load()
}

// CountPut counts a put. The caller has locked the key.
func (t *Table) CountPut(key string, hash uint64) {
	t.shard(hash).puts++
	t.writeSampler.Note(key)
}

// CountRemoval counts the removal of a key by this node.
func (t *Table) CountRemoval(key string) {
	t.removals.Add(1)
	t.writeSampler.Note(key)
}

// CountRangeRemoval counts a removal of many keys by this node.
func (t *Table) CountRangeRemoval() { t.removals.Add(1) }

// CountReceived counts a change by another node.
func (t *Table) CountReceived() { t.received.Add(1) }

// Watchers returns the receivers of the table's events. Its owner notifies them.
func (t *Table) Watchers() *Watchers { return &t.watchers }

// Forgot has the version time of the newest removal that has left no tombstone, or none any more.
func (t *Table) Forgot() *HighWater { return &t.forgot }

// AddStats adds the counters that the table keeps.
func (t *Table) AddStats(st *cache.Stats) {
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		st.Puts += s.puts
		s.mu.RUnlock()
		st.Hits += s.hits.Load()
		st.Misses += s.misses.Load()
		st.Expired += s.expired.Load()
	}
	st.Evictions, st.Removes, st.Received = t.evictions.Load(), t.removals.Load(), t.received.Load()
}

// Len counts the live elements in memory, those over their lifetime among them that has not
// been noticed yet.
func (t *Table) Len() int {
	live, _, _ := t.Counts()
	return live
}

// Size is the number of elements in memory, in any state.
func (t *Table) Size() int {
	live, dead, _ := t.Counts()
	return live + dead
}

// WouldEvict reports whether an element more, of that many bytes, would push out another.
func (t *Table) WouldEvict(more int64) bool {
	live, _, bytes := t.Counts()
	if t.maxObjects >= 0 && live >= t.maxObjects {
		return true
	}
	return t.maxBytes > 0 && bytes+more > t.maxBytes
}
