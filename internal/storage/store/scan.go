// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"math/rand/v2"

	"lateral/cache"
)

// A scan goes through the shards in turn, and through each in the order of the keys' hashes with
// their bits reversed. The keys of one bucket of an index are neighbours in that order, whatever the
// length of the index, so a position keeps its meaning when the index grows or shrinks. A position
// has the number of the shard in its highest bits, and the 32 reversed bits below them.

const (
	// bucketsPerLock bounds for how long a scan keeps the writers of a shard waiting.
	bucketsPerLock = 1024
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
	const end = 1 << 32
	s.rlock()
	defer s.mu.RUnlock()
	at := uint64(from)
	if s.elements() == 0 {
		return end - at
	}
	width := end / uint64(len(s.index)) // of a bucket, in positions
	for range bucketsPerLock {
		s.scanBucket(sc, uint32(at))
		at = at&^(width-1) + width
		if at == end || sc.done() {
			break
		}
	}
	return at - uint64(from)
}

// scanBucket adds the keys of the bucket that has a position, from that on.
func (s *shard) scanBucket(sc *scan, from uint32) {
	mask := uint32(len(s.index) - 1)
	bucket := bits.Reverse32(from) & mask
	for i := bucket; s.index[i] != 0; i = (i + 1) & mask {
		e := s.at(s.slotIn(s.index[i]))
		switch hash := s.hashOf(e); {
		case hash&mask != bucket: // probing has put it here
		case bits.Reverse32(hash) < from: // it was returned while the index was longer
		case e.liveAt(sc.now):
			sc.keys = append(sc.keys, e.Key())
		default:
			sc.skipped++
		}
	}
}

func (e *Entry) liveAt(now int64) bool {
	if e.state != cache.Live || (!e.attr.Eternal && e.Expired(now)) {
		return false
	}
	c := e.members()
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
