// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"fmt"
	"math/bits"
	"sync"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
)

// Buckets is the number of buckets of a digest.
const Buckets = 4096

// A Sum is the sum of the hashes of the elements in one or more buckets.
type Sum [2]uint64

// IsZero reports whether s is the sum of an empty set of elements.
func (s Sum) IsZero() bool { return s == Sum{} }

// String prints the sum in hexadecimal.
func (s Sum) String() string { return fmt.Sprintf("%016x%016x", s[0], s[1]) }

// A Digest summarises a replica. Its methods may be called concurrently.
//
// Each write changes seven 64-bit values in seven cache lines, so writes are queued. They are
// applied in a batch when a queue is full or the digest is read, which overlaps the cache misses
// and needs no atomic operations.
type Digest struct {
	seed   uint64
	queues [8]writeQueue // sharded by key to reduce contention

	mu   sync.Mutex // guards the fields below; acquired after a queue's lock
	root Sum
	*digestTables
}

type digestTables struct {
	buckets [Buckets]Sum
	cells   [tables << KeptLevel]uint64 // the sketch
}

// emptyTables is shared by all digests until their first write. This saves memory, because most
// databases of a host stay empty.
var emptyTables digestTables

type writeQueue struct {
	mu     sync.Mutex
	n      int
	writes [24]digestWrite
}

// A digestWrite is the queued effect of one key's change on a digest.
type digestWrite struct {
	bucket  int
	sum     Sum
	out, in uint64 // the values to subtract from and add to the sketch (see word), or 0
}

// New returns the digest of an empty replica. All members of a cluster must use the same seed.
func New(seed uint64) *Digest { return &Digest{seed: seed, digestTables: &emptyTables} }

// BucketOf returns the bucket of a key.
func (d *Digest) BucketOf(key string) int { return bucketOf(d.hashKey(key)) }

// hashKey hashes a key. It is the expensive part of an update, because the key's bytes are rarely
// in the CPU cache, so each update calls it only once.
func (d *Digest) hashKey(key string) xxh3.Uint128 { return xxh3.HashString128Seed(key, d.seed) }

func bucketOf(k xxh3.Uint128) int { return int(k.Lo % Buckets) }

// hash returns the hash of an element's key and stamp. It must not be linear in either, or the sum
// would not change when two keys swap their stamps.
func (d *Digest) hash(key string, s cache.Stamp) xxh3.Uint128 {
	return hashWithStamp(d.hashKey(key), s)
}

func hashWithStamp(k xxh3.Uint128, s cache.Stamp) xxh3.Uint128 {
	hi, lo := bits.Mul64(k.Hi^mix(s.Time, mixConstants[1]), k.Lo^uint64(s.Node)*mixConstants[2])
	return xxh3.Uint128{Hi: mix(hi^lo, mixConstants[0]), Lo: mix(lo+k.Hi, mixConstants[3])}
}

// Add adds an element to the digest.
func (d *Digest) Add(key string, s cache.Stamp) {
	k := d.hashKey(key)
	h := hashWithStamp(k, s)
	d.enqueue(bucketOf(k), h.Hi, h.Lo, 0, word(h.Hi, 0))
}

// Remove removes an element that was added before.
func (d *Digest) Remove(key string, s cache.Stamp) {
	k := d.hashKey(key)
	h := hashWithStamp(k, s)
	d.enqueue(bucketOf(k), -h.Hi, -h.Lo, word(h.Hi, 0), 0)
}

// Replace removes one version of a key and adds another, faster than Remove and Add.
func (d *Digest) Replace(key string, old, now cache.Stamp) {
	k := d.hashKey(key)
	h, g := hashWithStamp(k, old), hashWithStamp(k, now)
	d.enqueue(bucketOf(k), g.Hi-h.Hi, g.Lo-h.Lo, word(h.Hi, 0), word(g.Hi, 0))
}

func (d *Digest) enqueue(bucket int, hi, lo, out, in uint64) {
	q := &d.queues[bucket%len(d.queues)]
	q.mu.Lock()
	w := &q.writes[q.n]
	w.bucket, w.sum[0], w.sum[1], w.out, w.in = bucket, hi, lo, out, in
	if q.n++; q.n == len(q.writes) {
		d.apply(q)
	}
	q.mu.Unlock()
}

// apply applies the writes in q to the digest and empties q. q.mu must be held.
func (d *Digest) apply(q *writeQueue) {
	d.mu.Lock()
	if d.digestTables == &emptyTables {
		d.digestTables = new(digestTables)
	}
	for i := range q.n {
		w := &q.writes[i]
		d.root.add(&w.sum)
		d.buckets[w.bucket].add(&w.sum)
		out, in := mix(w.out>>checkBits, mixConstants[1]), mix(w.in>>checkBits, mixConstants[1])
		for t := range tables {
			d.cells[cellIndex(out, t, KeptLevel)] -= w.out
			d.cells[cellIndex(in, t, KeptLevel)] += w.in
		}
	}
	q.n = 0
	d.mu.Unlock()
}

func (s *Sum) add(o *Sum) { s[0], s[1] = s[0]+o[0], s[1]+o[1] }

// flushAndLock applies all queued writes and acquires d.mu.
func (d *Digest) flushAndLock() {
	for i := range d.queues {
		q := &d.queues[i]
		if q.mu.Lock(); q.n > 0 {
			d.apply(q)
		}
		q.mu.Unlock()
	}
	d.mu.Lock()
}

// Reset empties the digest.
func (d *Digest) Reset() {
	d.flushAndLock()
	defer d.mu.Unlock()
	d.root = Sum{}
	if d.digestTables != &emptyTables {
		*d.digestTables = digestTables{}
	}
}

// Root returns the sum of all buckets.
func (d *Digest) Root() Sum {
	d.flushAndLock()
	defer d.mu.Unlock()
	return d.root
}

// Sum returns the sum of the buckets of a range.
func (d *Digest) Sum(g Range) (s Sum) {
	d.flushAndLock()
	defer d.mu.Unlock()
	for i := g.From; i < g.To; i++ {
		s.add(&d.buckets[i])
	}
	return s
}
