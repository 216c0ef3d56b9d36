// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"lateral/cache"

	"github.com/zeebo/xxh3"
)

// A chunk is a block of entries that are allocated together, so that a shard can grow without
// copying entries. With the runtime's 8-byte header, a chunk exactly fills the 8 KiB size class.
type chunk struct {
	_       [24]byte // aligns the entries, so that none spans two cache lines
	entries [chunkSize]Entry
}

const chunkSize = 255

// A shard is an independently locked part of a table. It stores entries in numbered slots, which
// are grouped into chunks, and finds them through an open-addressing hash index. Two heaps hold the
// eviction order. mu guards the entries and the non-atomic fields, except for reports, which has
// its own mutex.
type shard struct {
	entryLock    sync.Mutex // see shard_lock.go; taken before mu
	mu           sync.RWMutex
	hits, misses atomic.Uint64 // placed in the cache line that locking mu has already made exclusive
	tick         atomic.Uint64 // the last value that nextAccessTime returned
	puts         uint64
	edits        uint64 // in-place writes that read the value; accesses, but not hits
	// padding, since every read modifies the cache line above but not the fields below
	_ [64]byte

	seed   uint64 // the table's hash seed
	number int    // index in Table.shards
	// index is a hash table with linear probing and one cell per entry. Its length is a power of
	// two. It is at most 3/4 full, and shrinks when it is less than 1/16 full and longer than
	// smallIndex.
	index []uint32
	// slotMask selects the bits of a cell that hold the slot. It is the largest index length so
	// far, minus 1.
	slotMask  uint32
	chunks    []*chunk                    // an entry keeps its slot, and so its address, until it is removed or compact runs
	layout    atomic.Pointer[shardLayout] // index and chunks for Warm, which takes no lock
	free      []uint32                    // the empty slots below used
	used      uint32                      // number of slots handed out, including those in free
	removals  uint32                      // incremented whenever a slot is freed; may wrap around
	valueless int                         // number of entries that are not live
	ranked    bool                        // pos and the heaps are built; until then they are empty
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
	reports      useReports
	tally        shardTally
	// elements without a TTL are evicted last; changed only with Table.evicting held as well
	sparesPermanent bool

	evictable atomic.Int64 // evictable weight last seen by Budget.evictableLately; needs no lock
	// victimAttr is a buffer that lets a key with an inline TTL be evicted without allocating.
	victimAttr cache.Attributes

	// earliestExpiry is a time (Unix ms) before which no element of the shard expires, or 0 if
	// unknown. Writers lower it. expiredKeys recomputes it under the read lock, which is safe
	// because only one such call runs at a time.
	earliestExpiry int64
	expired        atomic.Uint64 // reads that found an expired element
	_              [64]byte
}

// at returns the entry in slot. It uses pointer arithmetic, because the compiler's nil check would
// load an extra cache line of the chunk.
func (s *shard) at(slot uint32) *Entry {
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

// cell returns the value that s.index holds for an entry. The bits in slotMask hold slot+1. The
// bits above hold part of the key's hash (see tagOf), so that probing rarely has to load a wrong
// entry. An empty cell is 0.
func (s *shard) cell(hash, slot uint32) uint32 { return tagOf(hash)&^s.slotMask | (slot + 1) }

// bucketBits is how many low bits of the bucket number a cell stores. They let a scan distinguish
// neighbouring buckets without loading the key.
const bucketBits = 3

// tagOf arranges the bits of a hash for storing in the upper part of an index cell. The low
// bucketBits bits come first. They are followed by the hash's highest bits, which do not choose the
// bucket and so tell the keys of one bucket apart.
func tagOf(hash uint32) uint32 { return bits.RotateLeft32(hash, -bucketBits) }

func (s *shard) slotIn(cell uint32) uint32 { return cell&s.slotMask - 1 }

// find returns the entry of key and its slot, or nil.
func (s *shard) find(key string, hash uint32) (*Entry, uint32) {
	if len(s.index) == 0 {
		return nil, 0
	}
	mask := uint32(len(s.index) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		c := s.index[i]
		if c == 0 {
			return nil, 0
		}
		if (c^tagOf(hash))&^s.slotMask != 0 {
			continue
		}
		if e := s.at(s.slotIn(c)); e.LentKey() == key {
			return e, s.slotIn(c)
		}
	}
}

// insert allocates a slot for a key that is not in the shard yet, and adds the slot to the index.
// The caller must fill in the entry.
func (s *shard) insert(hash uint32) (*Entry, uint32) {
	if s.count()+1 > s.indexCapacity() {
		s.resize(max(8, 2*len(s.index)))
	}
	var slot uint32
	if n := len(s.free); n > 0 {
		slot, s.free = s.free[n-1], s.free[:n-1]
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
	e := s.at(slot)
	s.addToIndex(slot, hash)
	return e, slot
}

// largeIndex is the index length at which a rebuild starts to take milliseconds.
const largeIndex = 1 << 15

// indexCapacity returns how many entries the index holds before it doubles. All shards fill at the
// same rate, so large indexes get a slightly different threshold per shard. Otherwise one client
// pipeline would have to wait for several resizes in a row.
func (s *shard) indexCapacity() int {
	room := len(s.index) * 11 / 16
	if len(s.index) >= largeIndex {
		room += len(s.index) / 16 / MaxShards * s.number
	}
	return room
}

// addChunks grows the shard, by several chunks at once if the shard is large. Chunks outlive the
// values allocated between them, so allocating chunks one at a time would fragment the heap into
// pieces too small for a large value.
func (s *shard) addChunks() {
	const part, most = 32, 16
	for range min(1+len(s.chunks)/part, most) {
		s.chunks = append(s.chunks, new(chunk))
	}
	s.publishLayout()
}

func (s *shard) addToIndex(slot, hash uint32) {
	mask := uint32(len(s.index) - 1)
	i := hash & mask
	for s.index[i] != 0 {
		i = (i + 1) & mask
	}
	s.index[i] = s.cell(hash, slot)
}

// smallIndex is the index length at or below which an index is not shrunk. Larger indexes do
// shrink, because scans and samples also pay for empty cells.
const smallIndex = 256

// resize rebuilds the index with the given number of cells.
func (s *shard) resize(cells int) {
	old, oldMask := s.index, s.slotMask
	s.index = make([]uint32, cells)
	s.slotMask = max(s.slotMask, uint32(cells-1))
	if int(s.used) <= len(old) { // visiting entries in slot order is faster, unless most slots are free
		for slot := range s.used {
			if e := s.at(slot); !e.free() {
				s.prefetchAhead(slot)
				s.addToIndex(slot, s.hashOf(e))
			}
		}
	} else {
		for _, c := range old {
			if c != 0 {
				slot := c&oldMask - 1
				s.addToIndex(slot, s.hashOf(s.at(slot)))
			}
		}
	}
	s.publishLayout()
}

func (s *shard) publishLayout() { s.layout.Store(&shardLayout{s.index, s.chunks, s.slotMask}) }

// count returns the number of entries, in any state.
func (s *shard) count() int { return int(s.used) - len(s.free) }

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
// frees the slot.
func (s *shard) remove(slot uint32) {
	e := s.at(slot)
	// Find the entry's cell.
	mask := uint32(len(s.index) - 1)
	hash := s.hashOf(e)
	i := hash & mask
	for s.index[i] != s.cell(hash, slot) {
		i = (i + 1) & mask
	}
	run := i // will be the first cell of the run of occupied cells that contains i
	for s.index[(run-1)&mask] != 0 {
		run = (run - 1) & mask
	}
	// Backward-shift deletion: move up each later cell that probing could no longer reach across
	// the hole.
	for j := (i + 1) & mask; s.index[j] != 0; j = (j + 1) & mask {
		if s.displacement(j, run) >= (j-i)&mask {
			s.index[i] = s.index[j]
			i = j
		}
	}
	s.index[i] = 0
	s.unrank(s.heapOf(e.state), slot)
	s.byTime.remove(e)
	*e = Entry{}
	s.free = append(s.free, slot)
	s.removals++
	if len(s.index) > smallIndex && s.count() < len(s.index)/16 {
		s.resize(len(s.index) / 4)
	}
}

// displacement returns how far the cell at index position at is from the bucket that its key hashes
// to. run is the first cell of the surrounding run of occupied cells, and that bucket cannot lie
// before it. A cell stores the low bits of its bucket number, which in a short run are enough to
// compute the distance. That avoids the cache misses for loading the entry and its key.
func (s *shard) displacement(at, run uint32) uint32 {
	const period, shift = 1 << bucketBits, 32 - bucketBits
	cell, mask := s.index[at], uint32(len(s.index)-1)
	least := (at - cell>>shift) % period
	if s.slotMask>>shift == 0 && least+period > (at-run)&mask {
		return least
	}
	return (at - s.hashOf(s.at(s.slotIn(cell)))) & mask
}

// clear empties the shard and releases its memory.
func (s *shard) clear() {
	s.index, s.slotMask = nil, 0
	s.chunks, s.snapshots = nil, nil
	s.newest = 0
	s.free, s.used = nil, 0
	s.removals++
	s.ranked, s.pos = false, nil
	s.purgeQueue = purgeQueue{}
	s.lfu = lfuState{}
	s.layout.Store(nil)
	for _, h := range [...]*evictHeap{&s.live, &s.dead} {
		h.slots, h.ranks = nil, nil
		h.least.Store(0)
	}
}
