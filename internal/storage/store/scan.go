// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"math/rand/v2"
	"unsafe"

	"lateral/internal/base/cache"
)

// A scan visits the shards one after another, and visits the keys of each shard in the order of
// their bit-reversed hashes, like Redis's SCAN. In that order the keys of one bucket are adjacent
// for any index size, so a scan position stays valid when the index grows or shrinks. A position
// holds the shard number in its highest bits, followed by the 32 reversed hash bits.

const (
	// shardEnd is the number of positions in a shard.
	shardEnd = 1 << 32
	// bucketsPerLock is how many buckets a scan visits per lock acquisition. It limits how long the
	// shard's writers have to wait.
	bucketsPerLock = 1024
	// bucketsAtOnce is how many buckets a scan prefetches together, to overlap their cache misses.
	bucketsAtOnce = 32
	// A call to Scan returns early once it has skipped skipsPerKey tombstones or expired elements
	// per requested key, plus minSkips.
	skipsPerKey = 10
	minSkips    = 256
)

// A scan is the state of one call of Scan.
type scan struct {
	now     int64
	want    int
	keys    []string
	skipped int // entries that were not live
}

func (sc *scan) add(e *Entry) {
	if e.liveAt(sc.now) {
		sc.keys = append(sc.keys, e.Key())
	} else {
		sc.skipped++
	}
}

func (sc *scan) done() bool {
	return len(sc.keys) >= sc.want || (sc.skipped-minSkips)/skipsPerKey >= sc.want
}

// Scan returns about n live keys starting at position from, and the position to continue at, which
// is 0 at the end. The low 19 bits of a position are always zero. A key that exists from the first
// call to the last is returned exactly once. The work per call is proportional to n, so a call may
// return fewer keys, or none, if most entries are not live.
func (t *Table) Scan(now int64, from uint64, n int) (keys []string, next uint64) {
	sc := scan{now: now, want: max(n, 1)}
	sc.keys = make([]string, 0, min(sc.want, t.Len())+4) // the last bucket may add a few keys more than wanted
	shift := 32 - bits.TrailingZeros(uint(len(t.shards)))
	at, end := from>>shift, uint64(len(t.shards))<<32
	for at < end && !sc.done() {
		at += t.shards[at>>32].scan(&sc, uint32(at))
	}
	return sc.keys, at << shift // at the end, the shift overflows to 0
}

// scan continues sc at position from within the shard, and returns how many positions it advanced.
func (s *shard) scan(sc *scan, from uint32) (advanced uint64) {
	s.rlock()
	defer s.mu.RUnlock()
	at := uint64(from)
	if s.elements() == 0 {
		return shardEnd - at
	}
	for range bucketsPerLock / bucketsAtOnce {
		at = s.scanBuckets(at, min(sc.want-len(sc.keys), bucketsAtOnce), sc.add)
		if at == shardEnd || sc.done() {
			break
		}
	}
	return at - uint64(from)
}

// A probedEntry is an entry that may belong to the bucket at a scan position.
type probedEntry struct{ slot, position uint32 }

// scanBuckets calls visit with the entries of n buckets, starting at position at, and returns the
// position after them. Buckets that are adjacent in scan order are far apart in memory, so it
// prefetches all entries, then all keys, before it reads any.
func (s *shard) scanBuckets(at uint64, n int, visit func(*Entry)) (next uint64) {
	mask := s.index.mask()
	width := shardEnd / uint64(len(s.index.cells)) // scan positions per bucket
	bucketTag := tagOf(s.index.storedBuckets()-1) &^ s.index.slotMask
	probed := make([]probedEntry, 0, 2*bucketsAtOnce)
	// Collect the entries that may belong to each bucket. A bucket holds less than one key on
	// average, so this rarely yields more keys than wanted.
	for ; n > 0 && at < shardEnd; n-- {
		bucket := bits.Reverse32(uint32(at)) & mask
		for i := bucket; s.index.cells[i] != 0; i = (i + 1) & mask {
			if (s.index.cells[i]^tagOf(bucket))&bucketTag != 0 {
				continue
			}
			slot := s.index.slotIn(s.index.cells[i])
			prefetch(uintptr(unsafe.Pointer(s.at(slot))))
			probed = append(probed, probedEntry{slot, uint32(at)})
		}
		at = at&^(width-1) + width
	}
	for _, c := range probed {
		prefetch(uintptr(unsafe.Pointer(s.at(c.slot).head)))
	}
	for _, c := range probed {
		e := s.at(c.slot)
		switch hash := s.hashOf(e); {
		case (hash^bits.Reverse32(c.position))&mask != 0: // belongs to another bucket, and was displaced by probing
		// a previous call returned this key, before the index shrank and its bucket was merged
		case bits.Reverse32(hash) < c.position:
		default:
			visit(e)
		}
	}
	return at
}

func (e *Entry) liveAt(now int64) bool {
	if e.state != cache.Live || (!e.attr.Eternal && e.Expired(now)) {
		return false
	}
	c := e.boxedCollection()
	return c == nil || !c.Over(now)
}

// RandomKey returns the key of a live element, chosen uniformly at random. It makes a limited
// number of attempts, so it may fail if most elements have expired.
func (t *Table) RandomKey(now int64) (key string, found bool) {
	const draws = 16
	t.sample(draws, rand.Uint64, func(e *Entry) (more bool) {
		if e.liveAt(now) {
			key, found = e.Key(), true
		}
		return !found
	})
	return key, found
}

// sample calls yield with up to n random elements, drawn with replacement, in time proportional to
// n. The elements may have expired. yield runs under the read lock of the element's shard.
func (t *Table) sample(n int, random func() uint64, yield func(e *Entry) (more bool)) {
	var upTo [MaxShards]uint64 // cumulative element counts, by shard
	var total uint64
	for i := range t.shards {
		s := &t.shards[i]
		s.rlock()
		total += uint64(s.elements())
		s.mu.RUnlock()
		upTo[i] = total
	}
	if total == 0 {
		return
	}
	for range n {
		// Pick a shard with a probability proportional to its number of elements.
		drawn, i := random()%total, 0
		for upTo[i] <= drawn {
			i++
		}
		s := &t.shards[i]
		s.rlock()
		e := s.randomElement(random)
		more := e == nil || yield(e) // the shard may have been emptied since it was counted
		s.mu.RUnlock()
		if !more {
			return
		}
	}
}

// randomElement returns an entry in the state Live, or nil if there is none. The caller has locked
// the shard.
func (s *shard) randomElement(random func() uint64) *Entry {
	if s.elements() == 0 {
		return nil
	}
	// Probing random cells gives each element the same chance. If that keeps failing because nearly
	// all entries are tombstones, continue linearly from the last cell, which finds an element
	// within one pass over the index.
	const randomCells = 256
	mask := s.index.mask()
	var i uint32
	for try := 0; ; try++ {
		if try < randomCells {
			i = uint32(random())
		} else {
			i++
		}
		c := s.index.cells[i&mask]
		if c == 0 {
			continue
		}
		if e := s.at(s.index.slotIn(c)); e.state == cache.Live {
			return e
		}
	}
}
