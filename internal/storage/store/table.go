// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
)

const (
	// MaxShards is the maximum number of shards. An owner can use it to size arrays indexed by
	// Table.ShardOf.
	MaxShards = 32

	// fewObjects is the largest MaxObjects for which a table uses a single shard. A single shard
	// follows a JCS eviction policy exactly, even within one millisecond. With several shards, the
	// order across shards is accurate only to the millisecond.
	fewObjects = 4096
)

// A Table is the in-memory store of one database or region. It is sharded, and can be bounded by
// element count and by size.
//
// A writer holds its key's lock from Peek until Store or Drop, and calls Evict after unlocking. The
// table may exceed its bounds until then. Unexported methods that take a shard generally require
// the caller to hold that shard's lock.
type Table struct {
	policy         Policy
	maxObjects     int   // < 0: unbounded
	maxBytes       int64 // ≤ 0: unbounded
	tombstoneLimit int64 // maximum number of entries that are not live
	seed           uint64
	hooks          Hooks
	replicationLog Order // may be nil
	attrs          *Attributes
	class          evictionClass
	marker         string
	sampler        Sampler // placed next to the fields that Get reads anyway
	writeSampler   Sampler
	budget         *Budget                    // never nil
	hasCopies      atomic.Bool                // evicted elements survive on disk, in a remote tier, or at their source
	rule           atomic.Pointer[activeRule] // never nil
	tierPosition   atomic.Pointer[Position]   // nil without a backing tier
	hadVolatile    atomic.Bool                // some element has had a TTL
	marked         atomic.Bool                // the table holds the key Config.Marker
	changesOfAll   atomic.Uint32              // counts the changes that may affect any key; see ReadSet
	shards         []shard                    // the length is a power of two
	// deduplicates entry traits; its size also keeps the fields above off the counters' cache line
	traits traitCache

	// evicting serializes the evictions of evictToBounds, so that two writers that see one element
	// too many do not evict two. It is taken before a shard's lock.
	evicting sync.Mutex
	// nextShard is the round-robin position of evictCold and evictVolatile. It is guarded by
	// evicting.
	nextShard int

	pool       victimPool  // victims for evictSampled; guarded by evicting
	hasReports atomic.Bool // some shard may have read reports for TakeUses

	byTime             timeIndex
	watchers           Watchers
	forgot             HighWater // stamp time of the newest removal that has no tombstone
	removals, received atomic.Uint64
	// the reads that CountTentativeReads has counted; the shards count all other reads
	tentativeHits, tentativeMisses atomic.Uint64

	// These counters are updated under the lock of the affected entry's shard.
	elements  atomic.Int64 // live entries
	dead      atomic.Int64 // entries in any other state
	markers   atomic.Int64 // the dead entries that are eviction markers
	bytes     atomic.Int64 // size of the live entries
	deadBytes atomic.Int64
	evictions atomic.Uint64 // number of live entries evicted
	expiredAt HighWater     // the latest time passed to NoteExpiry, in Unix ms

	restoring bool        // the table is being loaded from files
	loading   atomic.Bool // the table is being loaded from files or by a full sync

	timedHashes   atomic.Int64 // total number of hashes in the shards' deadline indexes
	expiredFields atomic.Uint64

	budgetEvictions atomic.Uint64 // the evictions that EvictedForBounds ignores
	usesKnownSince  atomic.Int64  // when the table became a database, in Unix ms; see Usage
	overflowed      atomic.Bool   // elements without a TTL or a copy elsewhere are being evicted
}

// New creates a table and registers it with its Budget.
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
	roots := new(rootSet)
	for i := range t.shards {
		t.shards[i].roots, t.shards[i].firstRooted = roots, defaultFirstRooted()
		t.shards[i].seed, t.shards[i].number = c.Seed, i
		t.shards[i].sparesPermanent = t.sparesPermanent()
	}
	if c.Budget != nil {
		c.Budget.register(t)
	}
	return t
}

// Attributes returns the table's pool of shared element attributes.
func (t *Table) Attributes() *Attributes { return t.attrs }

// Budget returns the Budget that the table's memory counts against. It is never nil.
func (t *Table) Budget() *Budget { return t.budget }

// SetRestoring sets whether the table is being loaded from files. The files record their own
// evictions, so the table does not evict on insertion meanwhile. SetRestoring must not be called
// while the table is in use.
func (t *Table) SetRestoring(restoring bool) {
	t.restoring = restoring
	t.SetLoading(restoring)
}

func shardsFor(maxObjects int) int {
	if maxObjects >= 0 && maxObjects <= fewObjects {
		return 1
	}
	return MaxShards
}

// Hash returns the hash of key, for methods that take a hash argument.
func (t *Table) Hash(key string) uint64 { return xxh3.HashStringSeed(key, t.seed) }

// ShardOf returns the shard number for a key's hash. It uses the upper 32 bits of the hash; the
// shard's index uses the lower 32.
func (t *Table) ShardOf(hash uint64) int { return int(hash>>32) & (len(t.shards) - 1) }

func (t *Table) shard(hash uint64) *shard { return &t.shards[t.ShardOf(hash)] }

// Lock locks the shard of a key for writing.
func (t *Table) Lock(hash uint64) { t.shard(hash).lock() }

// Unlock releases the lock taken by Lock. For a ReadSet, the key counts as changed.
func (t *Table) Unlock(hash uint64) {
	t.budget.changes.raise(uint32(hash))
	t.shard(hash).unlock()
}

// LockEach locks each shard in turn, and calls f with the shard's number while holding its lock.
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
	t.NoteChangeOfAll()
	for i := range t.shards {
		t.shards[i].unlock()
	}
	t.evicting.Unlock()
}

// rlock locks a shard for a read. Under ByMRU it takes the write lock, because a read changes the
// eviction heap.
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

// recordWrite records a write as an access to e. Where replicas have to agree on the access time,
// it stores accessed, the time that came with the write, rather than now.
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

// touch records a read of e, if the eviction policy, an idle timeout or OBJECT IDLETIME needs it.
func (t *Table) touch(s *shard, e *Entry, now int64) {
	switch r := t.rule.Load(); {
	case r.tracksUses:
		t.trackRead(s, e, now)
	case t.policy == ByFrequency:
		e.use(now)
	case t.policy == ByMRU:
		// Under MRU a read makes the entry the next victim. The heap tolerates only ranks that are
		// too low, so it must be updated right away.
		_, slot := s.find(e.LentKey(), s.hashOf(e))
		read := *e.traits
		read.mark = true
		t.traits.change(e, read)
		e.accessed = s.nextAccessTime(now)
		s.rerank(t.policy, e, slot, e.state)
	case t.policy == ByAccess:
		atomic.StoreUint64(&e.accessed, s.nextAccessTime(now))
	case t.policy == ByStamp && t.budget.recordsReads() && IsVolatile(e.attr):
		t.recordRead(s, e, now)
	case !e.attr.Eternal && e.attr.MaxIdle > 0:
		// Only the idle timeout needs this read. If readers race, their times are nearly equal, so
		// a failed swap is not retried.
		old := atomic.LoadUint64(&e.accessed)
		accessed := uint64(now) << tickBits
		if accessed <= old {
			return
		}
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, accessed)
		if !swapped || t.hooks.Touched == nil || !e.shared {
			return
		}
		// Tell the peers once per period, so that they do not expire the element as idle.
		if e.touchPeriod(old) != e.touchPeriod(accessed) {
			t.hooks.Touched(e.CopyOfKey(), now)
		}
	case r.Database && t.policy == ByStamp:
		t.noteRead(s, e, now)
	}
}

// Peek returns the key's record, which may be a tombstone or expired, without recording an access.
// It makes the value immutable, so that the record stays valid after unlocking. The caller must
// have locked the key.
func (t *Table) Peek(key string, hash uint64) (rec Record, found bool) {
	found = t.PeekInto(&rec, key, hash)
	return rec, found
}

// Lookup locks the key and returns its record, which may be a tombstone or expired. It does not
// record an access.
func (t *Table) Lookup(key string) (rec Record, found bool) {
	hash := t.Hash(key)
	t.Lock(hash)
	defer t.Unlock(hash)
	return t.Peek(key, hash)
}

// PeekInto loads the key's record into rec, which must be zero, without recording an access. The
// caller must have locked the key.
func (t *Table) PeekInto(rec *Record, key string, hash uint64) (found bool) {
	e, _ := t.shard(hash).find(key, uint32(hash))
	if e == nil || e.state == evictedMarker {
		return false
	}
	e.loadRecord(rec)
	return true
}

// EvictedNewer reports whether a version newer than s is known to have been evicted. The caller
// must have locked the key.
func (t *Table) EvictedNewer(key string, hash uint64, s cache.Stamp) bool {
	if t.markers.Load() == 0 {
		return false
	}
	e, _ := t.shard(hash).find(key, uint32(hash))
	return e != nil && e.state == evictedMarker && s.Before(e.Stamp())
}

// Store stores rec under its key, which the caller must have locked. An element that could never
// fit in the table is evicted immediately, unless the table is a replica, has a backing tier, or
// has an eviction rule that protects the element.
func (t *Table) Store(rec Record, hash uint64, now int64) {
	if isLive(rec.State) && t.neverFits(int64(len(rec.Key)+rec.Value.Size()), rec.Attr) {
		t.Drop(rec.Key, hash) // otherwise all other elements would be evicted first
		t.reportOversized(rec)
		return
	}
	s := t.shard(hash)
	e, slot := s.find(rec.Key, uint32(hash))
	t.storeAt(s, e, slot, &rec, hash, now)
}

// reportOversized tells the owner that rec is evicted because it can never fit. On a primary the
// eviction goes into the log, because replicas do not evict by themselves.
func (t *Table) reportOversized(rec Record) {
	if t.evictsInLog() {
		t.hooks.Lost(rec, rec.SharedVersion())
	} else {
		t.hooks.Evicted(rec)
	}
}

func (t *Table) neverFits(size int64, attr *cache.Attributes) bool {
	exceeds := t.maxObjects == 0 || (t.maxBytes > 0 && size > t.maxBytes)
	return exceeds && t.Role() != Replica && t.mayDrop(attr) && t.TierPosition() == nil
}

// storeAt stores rec, which must fit in the table, and returns its entry and slot. e and slot are
// the result of shard.find for the key.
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
	// Take the old version out of the time index and the weights, and then account for the new
	// version.
	if !fresh {
		was, writer = e.state, e.OrderStamp().Node
		s.byTime.remove(e)
		t.weigh(s, e, -1)
	}
	t.recount(e, fresh, rec.State, size)
	t.fill(e, rec, s.rootsOf(slot))
	t.weigh(s, e, 1)
	if invariant.Enabled {
		s.checkRoot(slot)
	}
	s.byTime.add(e)
	t.recordWrite(s, e, rec.Accessed, now)
	if isLive(rec.State) {
		s.noteExpiry(slot, &rec.Element)
	}
	if rec.State == cache.Tombstone && rec.Shared {
		s.indexTombstone(e, max(rec.PurgeAfter, rec.Stamp.Time))
	}
	// Update the eviction order. An overwritten entry can usually keep its rank.
	if fresh {
		s.rank(t.policy, e, slot)
	} else if t.needsRerank(s, e, slot, was, writer) {
		s.rerank(t.policy, e, slot, was)
	}
	return e, slot
}

// needsRerank reports whether an overwritten entry must be repositioned in the eviction heaps.
// oldState and oldWriter describe the entry before the write. An entry can keep its rank as long as
// the rank is a lower bound of its sort key (see evict_heap.go).
func (t *Table) needsRerank(s *shard, e *Entry, slot uint32, oldState cache.State, oldWriter cache.NodeID) bool {
	switch {
	case isLive(oldState) != isLive(e.state):
		return true // live entries and tombstones have separate heaps
	case !s.ranked, t.policy == ByFrequency:
		return false // the entry has no rank, or writes do not affect it
	case s.ranking && s.pos[slot] == unranked:
		return false // rankInSteps has yet to reach the entry
	case t.policy == ByArrival:
		return true // a put is a new arrival, and the FIFO heap is not updated lazily
	case e.OrderStamp().Node != oldWriter:
		return true // equal ranks are ordered by writer
	}
	return s.order(t.policy, e) < s.heapOf(e.state).ranks[s.pos[slot]]
}

// countersFor returns the entry counter and byte counter for entries in state s.
func (t *Table) countersFor(s cache.State) (n, bytes *atomic.Int64) {
	if s == cache.Live {
		return &t.elements, &t.bytes
	}
	return &t.dead, &t.deadBytes
}

// recount updates the table's counters for an entry that is about to have the given state and size.
// fresh is true if the entry is new.
func (t *Table) recount(e *Entry, fresh bool, state cache.State, size int64) {
	n, bytes := t.countersFor(state)
	if !fresh && isLive(e.state) == isLive(state) {
		if d := size - e.Size(); d != 0 { // avoid needless writes to a counter that all shards share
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

// Drop removes the key's entry without leaving a tombstone. The caller must have locked the key.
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
	t.budget.changes.raise(s.remove(slot))
}

func (t *Table) uncount(e *Entry) {
	if e.state == evictedMarker {
		t.markers.Add(-1)
	}
	n, bytes := t.countersFor(e.state)
	n.Add(-1)
	bytes.Add(-e.Size())
}

// Limits on the tombstones that have not been purged yet. Config.MaxTombstones overrides the first.
// With 40-byte keys, 64 Ki tombstones take 10 MiB.
const (
	maxTombstones     = 64 << 10
	maxTombstoneBytes = 16 << 20
)

func (t *Table) tooManyTombstones() bool {
	return t.dead.Load() > t.tombstoneLimit || t.deadBytes.Load() > maxTombstoneBytes
}

// full reports whether the table exceeds MaxObjects or MaxBytes.
func (t *Table) full() bool {
	n := t.elements.Load()
	if t.maxObjects >= 0 && n > int64(t.maxObjects) {
		return true
	}
	return t.maxBytes > 0 && t.bytes.Load() > t.maxBytes
}

// BoundsBytes reports whether the table has a Config.MaxBytes.
func (t *Table) BoundsBytes() bool { return t.maxBytes > 0 }

// Counts returns the number of elements, the number of tombstones, and the total size of the
// elements in bytes.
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

// Watchers returns the subscribers to the table's events. The table's owner is responsible for
// notifying them.
func (t *Table) Watchers() *Watchers { return &t.watchers }

// Forgot returns the stamp time of the newest removal for which the table has no tombstone, either
// because none was created or because it has been dropped.
func (t *Table) Forgot() *HighWater { return &t.forgot }

// AddStats adds the table's puts, hits, misses and expired reads to st. It overwrites st.Evictions,
// st.Removes and st.Received.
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
	st.Hits += t.tentativeHits.Load()
	st.Misses += t.tentativeMisses.Load()
	st.Evictions, st.Removes, st.Received = t.evictions.Load(), t.removals.Load(), t.received.Load()
}

// Len returns the number of elements in memory, including expired elements that have not been
// removed yet.
func (t *Table) Len() int {
	live, _, _ := t.Counts()
	return live
}

// Size returns the number of elements and tombstones in memory.
func (t *Table) Size() int {
	live, dead, _ := t.Counts()
	return live + dead
}

// WouldEvict reports whether adding one element of the given size, in bytes, would exceed the
// table's bounds.
func (t *Table) WouldEvict(size int64) bool {
	live, _, bytes := t.Counts()
	if t.maxObjects >= 0 && live >= t.maxObjects {
		return true
	}
	return t.maxBytes > 0 && bytes+size > t.maxBytes
}
