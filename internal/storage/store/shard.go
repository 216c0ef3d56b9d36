// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"sync"
	"sync/atomic"
	"unsafe"

	"lateral/cache"

	"github.com/tidwall/btree"
	"github.com/zeebo/xxh3"
)

// A chunk is the entries that are allocated at once, so that growth never copies. With the
// runtime's header of 8 bytes it fills the size class of 8 KiB.
type chunk struct {
	_       [24]byte // aligns the entries, so that none spans two cache lines
	entries [chunkSize]Entry
}

const chunkSize = 255

// A shard is a part of a table under one lock: an open-addressing index over entries in chunks, and
// two heaps of them in the order of eviction. mu guards the entries and all fields that are not
// atomic.
type shard struct {
	entryLock    sync.Mutex // see spin.go; taken before mu
	mu           sync.RWMutex
	hits, misses atomic.Uint64 // in the cache line that the lock has made exclusive
	tick         atomic.Uint64 // last access time handed out
	puts         uint64
	edits        uint64   // writes in place that have read the value; they are accesses, but no hits
	_            [64]byte // every read writes the fields above, and only reads those below

	seed       uint64                      // the table's
	number     int                         // among the table's shards
	index      []uint32                    // a cell for each entry; linear probing; a power of two long, 1/16 to 3/4 full
	slotMask   uint32                      // the bits of a cell that hold the slot; the longest index so far, less one
	chunks     []*chunk                    // an entry keeps its slot, and so its address, until it is removed or compact runs
	layout     atomic.Pointer[shardLayout] // index and chunks for Warm, which takes no lock
	free       []uint32                    // the slots below used that have no entry
	used       uint32                      // slots ever taken
	removals   uint32                      // rises whenever a slot is freed, and may wrap around
	valueless  int                         // entries that are not live
	ranked     bool                        // pos and the heaps are built; until then they are empty
	pos        []uint32                    // by slot: its place in a heap; apart from the entries, which sifting would load
	live       evictHeap                   // of elements; with ByFrequency, of those in the window
	dead       evictHeap                   // of tombstones, and of what else has no value
	purgeQueue purgeQueue
	lfu        lfuState   // used only with ByFrequency
	byTime     *timeIndex // the table's, while that exists; else nil

	deadlines *btree.BTreeG[fieldDeadline] // the live hashes with a field that expires; nil before the first

	snapshots []*snapshotPart // of the images that are being copied
	newest    uint64          // no entry has a stamp of a later time

	activePasses    atomic.Int32 // over the slots, that let go of the lock on their way
	reports         useReports
	tally           shardTally
	sparesPermanent bool // see volatile.go; changed under Table.evicting, too

	evictable  atomic.Int64     // the weight that Budget.evictableLately has last found; it needs no lock
	victimAttr cache.Attributes // a buffer, so that the eviction of a key with its own TTL leaves no garbage

	// earliestExpiry is a time (ms) before which no element expires; 0 is not known. Writers lower it, and
	// due, of which one call runs at a time, sets it under the read lock.
	earliestExpiry int64
	expired        atomic.Uint64 // reads that found an expired element
	_              [64]byte
}

// at computes the address itself, because the compiler's test for nil would load another cache line of the chunk.
func (s *shard) at(slot uint32) *Entry {
	offset := unsafe.Offsetof(chunk{}.entries) + uintptr(slot%chunkSize)*unsafe.Sizeof(Entry{})
	return (*Entry)(unsafe.Add(unsafe.Pointer(s.chunks[slot/chunkSize]), offset))
}

// hashOf returns the lower half of the hash of an entry's key. Lookups do not need it, so it is not stored.
func (s *shard) hashOf(e *Entry) uint32 { return uint32(xxh3.HashStringSeed(e.LentKey(), s.seed)) }

// prefetchAhead overlaps the cache misses of a pass that reads the key or the life of each entry.
func (s *shard) prefetchAhead(slot uint32) {
	if ahead := slot + 16; ahead < s.used {
		prefetch(uintptr(unsafe.Pointer(s.at(ahead).head)))
	}
}

// cell is what the index holds: slot+1 in the bits of slotMask, and above them a part of the tag,
// so that probing hardly ever loads a wrong entry. An empty cell is 0.
func (s *shard) cell(hash, slot uint32) uint32 { return tagOf(hash)&^s.slotMask | (slot + 1) }

// bucketBits is how many of the lowest bits of its bucket a cell has. They tell a scan the neighbouring
// buckets apart, without a cache miss for the key.
const bucketBits = 3

// tagOf puts those bits highest, and below them the highest of the hash, which choose no bucket.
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

// insert takes a slot for a key that is not there yet. The caller fills it.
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

// largeIndex is the length from which rebuilding an index takes milliseconds.
const largeIndex = 1 << 15

// indexCapacity is how many entries the index takes before it doubles. Shards fill at the same pace, so large
// ones have different bounds: otherwise one pipeline would wait for several of them.
func (s *shard) indexCapacity() int {
	room := len(s.index) * 11 / 16
	if len(s.index) >= largeIndex {
		room += len(s.index) / 16 / MaxShards * s.number
	}
	return room
}

// addChunks gives a large shard several chunks at once. Chunks outlive the values that are allocated
// between them, so single ones would cut that part of the heap into pieces too short for a large value.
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

// smallIndex is the length up to which an index does not shrink. A longer one does, because a scan
// and a sample cost by its empty cells, too.
const smallIndex = 256

// resize builds an index of another length.
func (s *shard) resize(cells int) {
	old, oldMask := s.index, s.slotMask
	s.index = make([]uint32, cells)
	s.slotMask = max(s.slotMask, uint32(cells-1))
	if int(s.used) <= len(old) { // the order of memory is the faster one, unless most slots are free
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

// nextAccessTime returns a time of access larger than those before it.
func (s *shard) nextAccessTime(now int64) uint64 {
	t := uint64(now) << tickBits
	if last := s.tick.Load(); t > last {
		s.tick.Store(t)
		return t
	}
	return s.tick.Add(1)
}

// remove takes an entry out of index and heap and gives its slot back.
func (s *shard) remove(slot uint32) {
	e := s.at(slot)
	mask := uint32(len(s.index) - 1)
	hash := s.hashOf(e)
	i := hash & mask
	for s.index[i] != s.cell(hash, slot) {
		i = (i + 1) & mask
	}
	run := i // the first of the cells in use around it
	for s.index[(run-1)&mask] != 0 {
		run = (run - 1) & mask
	}
	// Backward shift: move up whatever probing would no longer reach.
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

// displacement returns how far a cell is behind its bucket, which is not before the first cell of its run. Within a short
// run the bucket bits of the cell tell that, which saves the cache misses for its entry and its key.
func (s *shard) displacement(at, run uint32) uint32 {
	const period, shift = 1 << bucketBits, 32 - bucketBits
	cell, mask := s.index[at], uint32(len(s.index)-1)
	least := (at - cell>>shift) % period
	if s.slotMask>>shift == 0 && least+period > (at-run)&mask {
		return least
	}
	return (at - s.hashOf(s.at(s.slotIn(cell)))) & mask
}

// clear empties the shard and gives its memory back.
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
