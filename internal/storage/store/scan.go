// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"math/rand/v2"
	"unsafe"

	"lateral/cache"
)

// A scan goes through the shards in turn, and through each in the order of the keys' hashes with
// their bits reversed. The keys of one bucket of an index are neighbours in that order, whatever the
// length of the index, so a position keeps its meaning when the index grows or shrinks. A position
// has the number of the shard in its highest bits, and the 32 reversed bits below them.

const (
	// shardEnd is the number of positions in a shard.
	shardEnd = 1 << 32
	// bucketsPerLock bounds for how long a scan keeps the writers of a shard waiting.
	bucketsPerLock = 1024
	// bucketsAtOnce is for how many buckets a scan overlaps the cache misses.
	bucketsAtOnce = 32
	// A call ends when it has passed over so many tombstones and expired elements for each key that
	// it was asked for, and minSkips more.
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

func (sc *scan) done() bool {
	return len(sc.keys) >= sc.want || (sc.skipped-minSkips)/skipsPerKey >= sc.want
}

// Scan returns about n live keys from a position on, and the next position, 0 at the end. The lower
// 19 bits of positions are zero. A key that is there from the first call to the last is returned
// once. A call costs by n, so it may return fewer keys, or none, where most entries are not live.
func (t *Table) Scan(now int64, from uint64, n int) (keys []string, next uint64) {
	sc := scan{now: now, want: max(n, 1)}
	sc.keys = make([]string, 0, min(sc.want, t.Len())+4) // the last bucket may have a few too many
	shift := 32 - bits.TrailingZeros(uint(len(t.shards)))
	at, end := from>>shift, uint64(len(t.shards))<<32
	for at < end && !sc.done() {
		at += t.shards[at>>32].scan(&sc, uint32(at))
	}
	return sc.keys, at << shift // end is shifted out
}

// scan continues a scan at a position in the shard, and returns by how much that has advanced.
func (s *shard) scan(sc *scan, from uint32) (advanced uint64) {
	s.rlock()
	defer s.mu.RUnlock()
	at := uint64(from)
	if s.elements() == 0 {
		return shardEnd - at
	}
	for range bucketsPerLock / bucketsAtOnce {
		at = s.scanBuckets(sc, at)
		if at == shardEnd || sc.done() {
			break
		}
	}
	return at - uint64(from)
}

// A probedEntry is an entry that may belong to the bucket of a position.
type probedEntry struct{ slot, position uint32 }

// scanBuckets adds the keys of a few buckets from a position on, and returns the position after them. Neighbours in
// the order of a scan are far apart in memory, so it prefetches all entries, and then all keys, before it reads one.
func (s *shard) scanBuckets(sc *scan, at uint64) (next uint64) {
	mask := uint32(len(s.index) - 1)
	width := shardEnd / uint64(len(s.index))          // of a bucket, in positions
	bucketTag := tagOf(1<<bucketBits-1) &^ s.slotMask // an index has at least so many buckets
	probed := make([]probedEntry, 0, 2*bucketsAtOnce)
	// A bucket has less than one key on average, so these seldom have more than are wanted.
	for n := min(sc.want-len(sc.keys), bucketsAtOnce); n > 0 && at < shardEnd; n-- {
		bucket := bits.Reverse32(uint32(at)) & mask
		for i := bucket; s.index[i] != 0; i = (i + 1) & mask {
			if (s.index[i]^tagOf(bucket))&bucketTag != 0 {
				continue
			}
			slot := s.slotIn(s.index[i])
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
		case (hash^bits.Reverse32(c.position))&mask != 0: // probing has put it here
		case bits.Reverse32(hash) < c.position: // it was returned while the index was longer
		case e.liveAt(sc.now):
			sc.keys = append(sc.keys, e.Key())
		default:
			sc.skipped++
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

// RandomKey returns the key of a live element, each with the same probability. It draws a few times,
// so it may find none where most elements have expired.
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

// sample draws up to n elements at random, with replacement, and costs by n. They may have expired.
// yield runs under the read lock of the element's shard.
func (t *Table) sample(n int, random func() uint64, yield func(e *Entry) (more bool)) {
	var upTo [MaxShards]uint64 // elements of each shard and of those before it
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
	// Random cells give each element the same chance. Where nearly all entries are tombstones, the
	// search goes on from the last of these cells, which ends within one turn.
	const randomCells = 256
	mask := uint32(len(s.index) - 1)
	var i uint32
	for try := 0; ; try++ {
		if try < randomCells {
			i = uint32(random())
		} else {
			i++
		}
		c := s.index[i&mask]
		if c == 0 {
			continue
		}
		if e := s.at(s.slotIn(c)); e.state == cache.Live {
			return e
		}
	}
}
