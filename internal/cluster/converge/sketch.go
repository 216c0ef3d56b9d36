// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"math/bits"
	"slices"
	"strings"

	"lateral/cache"
)

// A sketch is an invertible Bloom lookup table (Goodrich and Mitzenmacher, Allerton 2011;
// Eppstein et al., SIGCOMM 2011). An element has a word, 40 bits of its hash and 24 check
// bits, which is added to one cell in each of three tables. The difference of two sketches,
// cell by cell, contains only the elements that one side lacks. A cell with a single element
// shows its word, which is then removed from the two other cells, and so on until nothing is
// left. That works as long as there are fewer such elements than about 4/5 of the cells.
//
// The upper bits of a number select the cell in a table of 2^level cells. So two adjacent
// cells add up to one of the next smaller level, and the one sketch that a Digest maintains
// serves all smaller levels.

const (
	// tables is the number of cells per element: three decode the most elements per cell.
	tables = 3
	// KeptLevel is the level of the sketch that a Digest maintains: 48 KiB, enough for about
	// 2,400 elements of which each side has another version. A larger one is computed in a
	// pass over the region (SketchOf).
	KeptLevel = 11
	// MaxLevel is the level of the largest sketch: 3 MiB, for 300,000 elements.
	MaxLevel = 17

	checkBits = 24
)

// A Sketch is the sum of some elements by their words, or the difference of two such sums.
type Sketch []uint64

// CellsOf returns the number of cells of a sketch with a level.
func CellsOf(level int) int { return tables << level }

// level returns the level of a sketch, by its length.
func (k Sketch) level() int { return bits.Len(uint(len(k)/tables)) - 1 }

// mixConstants are odd numbers; their products with a hash are mixed.
var mixConstants = [4]uint64{0x9e3779b97f4a7c15, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9, 0xd6e8feb86659fd93}

// word returns what an element adds to its cells. With a salt, words that were equal by chance
// differ.
func word(hash, salt uint64) uint64 {
	if salt != 0 {
		hi, lo := bits.Mul64(hash^salt, mixConstants[0])
		hash = hi ^ lo
	}
	x := hash >> checkBits
	return x<<checkBits | checkBitsOf(x)
}

// checkBitsOf must not be linear: otherwise the check of a sum would be the sum of checks.
func checkBitsOf(x uint64) uint64 { return mix(x, mixConstants[3]) >> (64 - checkBits) }

func mix(x, by uint64) uint64 {
	x *= by
	x ^= x >> 29
	x *= by
	return x ^ x>>32
}

// cellOfWord returns the cell of a word in one of the tables, each of which uses 21 different bits.
func cellOfWord(w uint64, table, level int) int {
	return cellIndex(mix(w>>checkBits, mixConstants[1]), table, level)
}

func cellIndex(mixed uint64, table, level int) int {
	return table<<level + int(mixed<<(21*table)>>(64-level))
}

func (k Sketch) add(w uint64, level int) {
	for m, t := mix(w>>checkBits, mixConstants[1]), 0; t < tables; t++ {
		k[cellIndex(m, t, level)] += w
	}
}

// Minus subtracts another sketch of the same level from k.
func (k Sketch) Minus(o Sketch) {
	for i := range min(len(k), len(o)) {
		k[i] -= o[i]
	}
}

// Decode decodes the difference of two sketches: the words that were only in the first, and
// those only in the second. ok is false if there are too many; the result is then useless. k
// is destroyed.
func (k Sketch) Decode() (first, second []uint64, ok bool) {
	level := k.level()
	todo := make([]int, len(k))
	for i := range todo {
		todo[i] = i
	}
	for len(todo) > 0 {
		i := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		w, sign := k.single(i, level)
		if sign == 0 {
			continue
		}
		if len(first)+len(second) >= len(k) {
			return nil, nil, false // more than cells: a sketch that a peer invented, which could go on for ever
		}
		if sign > 0 {
			first = append(first, w)
		} else {
			second = append(second, w)
		}
		for t := range tables {
			at := cellOfWord(w, t, level)
			k[at] -= w * uint64(sign)
			todo = append(todo, at)
		}
	}
	for _, c := range k {
		if c != 0 {
			return nil, nil, false
		}
	}
	return first, second, true
}

// single returns the word of a cell if it has just one, with sign 1 if it is of the first
// side, -1 if of the second; sign is 0 if the cell has none or several.
func (k Sketch) single(i, level int) (w uint64, sign int64) {
	for _, sign := range [...]int64{1, -1} {
		w := k[i] * uint64(sign)
		if w != 0 && w&(1<<checkBits-1) == checkBitsOf(w>>checkBits) && cellOfWord(w, i>>level, level) == i {
			return w, sign
		}
	}
	return 0, 0
}

// Sketch returns the digest's sketch for a level of at most KeptLevel.
func (d *Digest) Sketch(level int) Sketch {
	k := make(Sketch, CellsOf(level))
	d.flushAndLock()
	defer d.mu.Unlock()
	for i := range d.cells {
		k[i>>(KeptLevel-level)] += d.cells[i]
	}
	return k
}

// A Range has the buckets from From up to, but not including, To.
type Range struct{ From, To int }

// All is every bucket.
var All = Range{0, Buckets}

// Has reports whether a bucket is in the range.
func (g Range) Has(b int) bool { return b >= g.From && b < g.To }

// Split splits a range into a number of parts, which may be empty.
func (g Range) Split(parts int) []Range {
	out := make([]Range, parts)
	for i := range out {
		out[i] = Range{g.From + (g.To-g.From)*i/parts, g.From + (g.To-g.From)*(i+1)/parts}
	}
	return out
}

// SketchOf computes a salted sketch of any level for a part of a replica, in one pass over it.
func SketchOf(d *Digest, r Replica, g Range, level int, salt uint64) Sketch {
	k := make(Sketch, CellsOf(level))
	r.Each(func(e cache.Element) bool {
		if g == All || g.Has(d.BucketOf(e.Key)) {
			k.add(word(d.hash(e.Key, e.Version()).Hi, salt), level)
		}
		return true
	})
	return k
}

// Find returns the entries with the given words that offer accepts, in one pass over the
// replica. If two elements have the same word by chance both are returned; elements that were
// removed meanwhile are not. words are sorted by it.
func Find(d *Digest, r Replica, g Range, salt uint64, words []uint64, offer func(e *cache.Element) bool) (out []Entry) {
	if len(words) == 0 {
		return nil
	}
	const few = 1 << 16
	var some [few / 64]uint64 // a bitmap that spares most elements the search
	slices.Sort(words)
	for _, w := range words {
		some[w%few/64] |= 1 << (w % 64)
	}
	var copies keyArena
	r.Each(func(e cache.Element) bool {
		w := word(d.hash(e.Key, e.Version()).Hi, salt)
		if some[w%few/64]&(1<<(w%64)) == 0 {
			return true
		}
		if _, ok := slices.BinarySearch(words, w); ok && (g == All || g.Has(d.BucketOf(e.Key))) && offer(&e) {
			out = append(out, Entry{copies.clone(e.Key), e.Stamp})
		}
		return true
	})
	return out
}

// Keys returns the keys of a range, in one pass over the replica.
func Keys(d *Digest, r Replica, g Range) (out []string) {
	var copies keyArena
	r.Each(func(e cache.Element) bool {
		if g == All || g.Has(d.BucketOf(e.Key)) {
			out = append(out, copies.clone(e.Key))
		}
		return true
	})
	return out
}

// keyArena copies the keys that a sync has still to send. A replica keeps a key and its value in one
// allocation, so the key itself would keep the value in memory after its eviction.
type keyArena struct{ block strings.Builder }

const keyBlockSize = 64 << 10

func (c *keyArena) clone(key string) string {
	if size := c.block.Cap(); len(key) > size-c.block.Len() {
		c.block.Reset()
		c.block.Grow(max(len(key), min(4*size, keyBlockSize), 256))
	}
	from := c.block.Len()
	c.block.WriteString(key)
	return c.block.String()[from:]
}
