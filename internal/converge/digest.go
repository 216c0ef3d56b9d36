// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"encoding/hex"
	"math/bits"
	"sync/atomic"

	"github.com/zeebo/xxh3"

	"lateral/cache"
)

// Buckets is the number of buckets of a digest.
const Buckets = 4096

// A Sum is the sum of the hashes of the elements in one or more buckets.
type Sum [2]uint64

// IsZero reports whether the sum is that of no elements.
func (s Sum) IsZero() bool { return s == Sum{} }

// String prints the sum in hexadecimal.
func (s Sum) String() string {
	b := make([]byte, 0, 16)
	for _, w := range s {
		for i := range 8 {
			b = append(b, byte(w>>(56-8*i)))
		}
	}
	return hex.EncodeToString(b)
}

// A Digest summarises a replica. Its methods may be called concurrently; a sum that is read
// during a write may include half of it.
type Digest struct {
	seed    uint64
	root    atomic.Pointer[root] // nil after a write
	buckets [Buckets][2]atomic.Uint64
	cells   [tables << KeptLevel]atomic.Uint64 // the sketch
}

// New returns the digest of an empty replica. All members of a cluster must use the same seed.
func New(seed uint64) *Digest { return &Digest{seed: seed} }

// BucketOf returns the bucket of a key.
func (d *Digest) BucketOf(key string) int { return bucketOf(d.keyed(key)) }

// keyed hashes a key. This is the expensive part, as the key's bytes are rarely in the
// processor's cache; it is done once per element.
func (d *Digest) keyed(key string) xxh3.Uint128 { return xxh3.HashString128Seed(key, d.seed) }

func bucketOf(k xxh3.Uint128) int { return int(k.Lo % Buckets) }

// hash returns the hash of an element, from the hash of its key and its stamp. It must not be
// linear in either, or two keys that have exchanged their stamps would not be noticed.
func (d *Digest) hash(key string, s cache.Stamp) xxh3.Uint128 { return stamped(d.keyed(key), s) }

func stamped(k xxh3.Uint128, s cache.Stamp) xxh3.Uint128 {
	hi, lo := bits.Mul64(k.Hi^mix(s.Time, spread[1]), k.Lo^uint64(s.Node)*spread[2])
	return xxh3.Uint128{Hi: mix(hi^lo, spread[0]), Lo: mix(lo+k.Hi, spread[3])}
}

// Add adds an element to the digest.
func (d *Digest) Add(key string, s cache.Stamp) { d.note(key, s, 1) }

// Remove removes an element that was added before.
func (d *Digest) Remove(key string, s cache.Stamp) { d.note(key, s, ^uint64(0)) }

// Replace removes one version of a key and adds another, faster than Remove and Add.
func (d *Digest) Replace(key string, old, now cache.Stamp) {
	k := d.keyed(key)
	h, g := stamped(k, old), stamped(k, now)
	b := &d.buckets[bucketOf(k)]
	v, w := word(h.Hi, 0), word(g.Hi, 0)
	var out, in [tables]*atomic.Uint64
	mv, mw := mix(v>>checkBits, spread[1]), mix(w>>checkBits, spread[1])
	for t := range tables { // loads miss the cache in parallel, atomic additions one after the other
		out[t], in[t] = &d.cells[at(mv, t, KeptLevel)], &d.cells[at(mw, t, KeptLevel)]
		out[t].Load()
		in[t].Load()
	}
	b[0].Add(g.Hi - h.Hi)
	b[1].Add(g.Lo - h.Lo)
	for t := range tables {
		out[t].Add(-v)
		in[t].Add(w)
	}
	d.changed()
}

func (d *Digest) note(key string, s cache.Stamp, sign uint64) {
	k := d.keyed(key)
	h, b := stamped(k, s), &d.buckets[bucketOf(k)]
	b[0].Add(h.Hi * sign)
	b[1].Add(h.Lo * sign)
	w := word(h.Hi, 0)
	d.cell(w, w*sign)
	d.changed()
}

func (d *Digest) changed() {
	if d.root.Load() != nil {
		d.root.Store(nil)
	}
}

// cell adds a value to the cells of a word.
func (d *Digest) cell(w, add uint64) {
	m := mix(w>>checkBits, spread[1])
	for t := range tables {
		d.cells[at(m, t, KeptLevel)].Add(add)
	}
}

type root struct {
	sum   Sum
	ready bool
}

// Root returns the sum of all buckets. It is cached, as every status and sync of an idle region asks.
func (d *Digest) Root() Sum {
	if r := d.root.Load(); r != nil && r.ready {
		return r.sum
	}
	begun := new(root) // a write during the pass removes it
	d.root.Store(begun)
	sum := d.Sum(All)
	d.root.CompareAndSwap(begun, &root{sum, true})
	return sum
}

// Sum returns the sum of the buckets of a range.
func (d *Digest) Sum(g Range) (s Sum) {
	for i := g.From; i < g.To; i++ {
		s[0] += d.buckets[i][0].Load()
		s[1] += d.buckets[i][1].Load()
	}
	return s
}
