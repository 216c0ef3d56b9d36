// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"

	"github.com/zeebo/xxh3"
)

// A chunk is a block of entries that are allocated together, so that a shard can grow without
// copying entries. With the runtime's 8-byte header, a chunk exactly fills the 8 KiB size class.
type chunk struct {
	roots   *rootSet // nil unless the chunk is hidden from the garbage collector (roots.go)
	_       [chunkPadding]byte
	entries [chunkSize]Entry
}

const (
	chunkSize = 255
	// chunkPadding aligns the entries, so that none spans two cache lines.
	chunkPadding = 24 - unsafe.Sizeof(uintptr(0))
)

// A shard is an independently locked part of a table. It stores entries in numbered slots, which
// are grouped into chunks, and finds them through an open-addressing hash index. Two heaps hold the
// eviction order. mu guards the entries and the non-atomic fields, except for reports, which has
// its own mutex.
type shard struct {
	entryLock    sync.Mutex // see shard_lock.go; taken before mu
	mu           shardMutex
	hits, misses atomic.Uint64 // placed in the cache line that locking mu has already made exclusive
	tick         atomic.Uint64 // the last value that nextAccessTime returned
	puts         uint64
	edits        uint64 // in-place writes that read the value; accesses, but not hits
	// padding, since every read modifies the cache line above but not the fields below
	_ [64]byte

	seed       uint64    // the table's hash seed
	number     int       // index in Table.shards
	index      hashIndex // has one cell per entry
	resize     indexResize
	chunks     []*chunk                    // an entry keeps its slot, and so its address, until it is removed or the shard is compacted
	layout     atomic.Pointer[shardLayout] // index and chunks for Warm, which takes no lock
	free       freeList                    // the empty slots below used
	used       uint32                      // number of slots handed out, including those in free
	removals   uint32                      // incremented whenever a slot is freed; may wrap around
	compacting bool                        // a compaction has begun, and has not filled all free slots yet
	valueless  int                         // number of entries that are not live
	// The slots from firstRooted on, a multiple of chunkSize, are in hidden chunks. roots keeps their
	// values alive, and is the same for all shards of the table.
	firstRooted uint32
	roots       *rootSet
	ranked      bool // pos and the heaps are built; until then they are empty
	ranking     bool // rankInSteps has not put all entries into the heaps yet
	// pos maps a slot to its position in a heap. It is separate from the entries, so that sifting
	// does not have to load them.
	pos        []uint32
	live       evictHeap // elements; with ByFrequency, only those in the admission window
	dead       evictHeap // tombstones and other entries without a value
	purgeQueue purgeQueue
	lfu        lfuState   // used only with ByFrequency
	byTime     *timeIndex // the table's time index, or nil if there is none

	deadlines *timedKeys // live hashes by the time at which their next field expires; created on first use

	snapshots []*snapshotPart // the snapshots in progress
	newest    uint64          // upper bound on the stamp times of all entries

	// activePasses counts the running passes over the slots that release the lock midway. They
	// block compaction.
	activePasses atomic.Int32
	// exactPasses is modified under passesMu while mu is held in either mode. A holder of the write
	// lock may therefore read it without passesMu.
	exactPasses []*exactPass
	passesMu    sync.Mutex
	reports     useReports
	tally       shardTally
	// elements without a TTL are evicted last; changed only with Table.evicting held as well
	sparesPermanent bool

	evictable atomic.Int64 // evictable weight last seen by Budget.evictableLately; needs no lock
	// victimAttr is a buffer that lets a key with an inline TTL be evicted without allocating.
	victimAttr cache.Attributes

	// blockExpiry holds, for each block of slots, a time (Unix ms) before which none of its elements
	// expires. The blocks beyond its end have no element that expires. See expire_due.go.
	blockExpiry []int64
	// earliestExpiry is a lower bound of blockExpiry. It is written under the write lock.
	earliestExpiry atomic.Int64
	expired        atomic.Uint64 // reads that found an expired element
	_              [64]byte
}

// at returns the entry in slot. It uses pointer arithmetic, because the compiler's nil check would
// load an extra cache line of the chunk.
func (s *shard) at(slot uint32) *Entry {
	if invariant.Enabled {
		s.mu.noteVisit(slot)
	}
	offset := unsafe.Offsetof(chunk{}.entries) + uintptr(slot%chunkSize)*unsafe.Sizeof(Entry{})
	return (*Entry)(unsafe.Add(unsafe.Pointer(s.chunks[slot/chunkSize]), offset))
}

// hashOf returns the low 32 bits of the hash of e's key. The hash is not stored, because lookups do
// not need it.
func (s *shard) hashOf(e *Entry) uint32 { return uint32(xxh3.HashStringSeed(e.LentKey(), s.seed)) }

// prefetchAhead prefetches the key and TTL of the entry 16 slots ahead, so that the cache misses of
// a sequential pass overlap.
func (s *shard) prefetchAhead(slot uint32) {
	if ahead := slot + 16; ahead < s.used {
		prefetch(uintptr(unsafe.Pointer(s.at(ahead).head)))
	}
}

// find returns the entry of key and its slot, or nil.
func (s *shard) find(key string, hash uint32) (*Entry, uint32) {
	x := &s.index
	if len(x.cells) == 0 {
		return nil, 0
	}
	mask := x.mask()
	for i := hash & mask; ; i = (i + 1) & mask {
		c := x.cells[i]
		if c == 0 {
			return nil, 0
		}
		if !x.mayMatch(c, hash) {
			continue
		}
		if e := s.at(x.slotIn(c)); e.LentKey() == key {
			return e, x.slotIn(c)
		}
	}
}

// insert allocates a slot for a key that is not in the shard yet, and adds the slot to the index.
// The caller must fill in the entry.
func (s *shard) insert(hash uint32) (*Entry, uint32) {
	// Work on the index first, because that reads the keys of all indexed entries.
	if !s.resizing() && s.count()+1 > s.indexCapacity() {
		s.beginResize(max(8, 2*len(s.index.cells)))
	}
	if s.resizing() {
		s.resizeStep()
	}
	var slot uint32
	if s.free.count > 0 {
		slot = s.takeFreeSlot()
	} else {
		slot = s.used
		s.used++
		if s.ranked {
			s.pos = append(s.pos, unranked)
		}
		if int(slot/chunkSize) == len(s.chunks) {
			s.addChunks()
		}
	}
	s.weighRoot(1)
	s.index.add(hash, slot)
	if s.hasCopied(hash) {
		s.resize.next.add(hash, slot)
	}
	for _, p := range s.exactPasses {
		p.exclude(slot)
	}
	return s.at(slot), slot
}

// addChunks grows the shard, by several chunks at once if the shard is large. Chunks outlive the
// values allocated between them, so allocating chunks one at a time would fragment the heap into
// pieces too small for a large value.
func (s *shard) addChunks() {
	const part, most = 32, 16
	for range min(1+len(s.chunks)/part, most) {
		s.chunks = append(s.chunks, newChunk(s.rootsOf(uint32(len(s.chunks)*chunkSize))))
	}
	s.publishLayout()
}

func (s *shard) publishLayout() { s.layout.Store(&shardLayout{s.index, s.chunks}) }

// count returns the number of entries, in any state.
func (s *shard) count() int { return int(s.used) - s.free.count }

func (s *shard) elements() int { return s.count() - s.valueless }

// nextAccessTime returns a value for Entry.accessed that is based on now and larger than the values
// returned before. Readers that race under the read lock may get equal or slightly smaller values.
func (s *shard) nextAccessTime(now int64) uint64 {
	t := uint64(now) << tickBits
	if last := s.tick.Load(); t > last {
		s.tick.Store(t)
		return t
	}
	return s.tick.Add(1)
}

// remove takes the entry in slot out of the hash index, the eviction heap and the time index, and
// frees the slot. It returns the hash of the entry's key.
func (s *shard) remove(slot uint32) (hash uint32) {
	e := s.at(slot)
	if roots := s.rootsOf(slot); roots != nil {
		roots.prefetch(e.head) // overlaps with the cache miss in the index
	}
	hash = s.hashOf(e)
	s.removeFromIndex(&s.index, hash, slot)
	if s.hasCopied(hash) {
		s.removeFromIndex(&s.resize.next, hash, slot)
	}
	s.unrank(s.heapOf(e.state), slot)
	s.byTime.remove(e)
	s.weighRoot(-1)
	s.clearSlot(slot)
	s.addFreeSlot(slot)
	s.removals++
	// A removal works only on shrinking a nearly empty index, whose buckets hold few keys. A sweep
	// makes hundreds of removals under one lock, and could not afford steps of a full index.
	if cells := len(s.index.cells); cells > smallIndex && s.count() < cells/16 {
		if len(s.resize.next.cells) != cells/4 {
			s.beginResize(cells / 4)
		}
		s.resizeStep()
	}
	return hash
}

// clear empties the shard and releases its memory.
func (s *shard) clear() {
	s.index, s.resize = hashIndex{}, indexResize{}
	s.chunks, s.snapshots = nil, nil
	s.newest, s.blockExpiry = 0, nil
	s.free, s.used, s.compacting = freeList{}, 0, false
	s.removals++
	s.ranked, s.ranking, s.pos = false, false, nil
	s.purgeQueue = purgeQueue{}
	s.lfu = lfuState{}
	s.layout.Store(nil)
	for _, h := range [...]*evictHeap{&s.live, &s.dead} {
		h.slots, h.ranks = nil, nil
		h.least.Store(0)
	}
}
