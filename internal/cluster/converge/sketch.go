// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"math/bits"
	"slices"
	"strings"

	"lateral/internal/base/cache"
)

// A sketch is an invertible Bloom lookup table (Goodrich and Mitzenmacher, Allerton 2011; Eppstein
// et al., SIGCOMM 2011). Each element is represented by a word, made of 40 bits of its hash and 24
// check bits, which is added to one cell in each of three tables. Subtracting two sketches cell by
// cell leaves only the elements that one side lacks. A cell with a single element reveals that
// element's word. Subtracting the word from its other two cells may reveal more words, and so on
// until all cells are zero. This succeeds if the number of differing elements is below about 4/5 of
// the number of cells.
//
// A table has 2^level cells, and the upper bits of a hash select the cell. Two adjacent cells
// therefore add up to one cell of the next smaller level, so the single sketch that a Digest
// maintains can produce all smaller levels.

const (
	// tables is the number of cells that each element is added to. Three gives the most decodable
	// elements per cell.
	tables = 3
	// KeptLevel is the level of the sketch that a Digest maintains. It takes 48 KiB, and decodes
	// about 2,400 keys whose versions differ between the two sides. Larger sketches require a scan
	// of the region (SketchOf).
	KeptLevel = 11
	// MaxLevel is the level of the largest sketch: 3 MiB, for 300,000 elements.
	MaxLevel = 17

	checkBits = 24
)

// A Sketch summarizes a set of elements so that two sets can be compared without listing them. Each
// cell is the sum of the 64-bit words that represent its elements. A Sketch may also hold the
// difference of two such summaries.
type Sketch []uint64

// CellsOf returns the number of cells of a sketch with a level.
func CellsOf(level int) int { return tables << level }

// level returns the level of a sketch, by its length.
func (k Sketch) level() int { return bits.Len(uint(len(k)/tables)) - 1 }

// mixConstants are odd multipliers for mixing hashes.
var mixConstants = [4]uint64{0x9e3779b97f4a7c15, 0xc2b2ae3d27d4eb4f, 0x165667b19e3779f9, 0xd6e8feb86659fd93}

// word returns the 64-bit value that represents an element in a sketch: 40 bits of its hash, and 24
// check bits. If two elements collide by chance, a different salt separates them.
func word(hash, salt uint64) uint64 {
	if salt != 0 {
		hi, lo := bits.Mul64(hash^salt, mixConstants[0])
		hash = hi ^ lo
	}
	x := hash >> checkBits
	return x<<checkBits | checkBitsOf(x)
}

// checkBitsOf returns the check bits for the hash bits x. It must not be linear, or a sum of
// several words would look like a valid word.
func checkBitsOf(x uint64) uint64 { return mix(x, mixConstants[3]) >> (64 - checkBits) }

func mix(x, by uint64) uint64 {
	x *= by
	x ^= x >> 29
	x *= by
	return x ^ x>>32
}

// cellOfWord returns the index of a word's cell in one of the tables. Each table uses a different
// 21 bits of the mixed hash.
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

// Decode decodes k, the difference of two sketches, into the words found only in the first and the
// words found only in the second. ok is false if there are too many differences to decode. Decode
// destroys the contents of k.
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
			// A valid sketch cannot hold more words than cells. A forged one could make this loop
			// run forever.
			return nil, nil, false
		}
		if sign > 0 {
			first = append(first, w)
		} else {
			second = append(second, w)
		}
		// Remove the word from its cells and revisit them, since each may now hold a single word.
		for t := range tables {
			at := cellOfWord(w, t, level)
			k[at] -= w * uint64(sign)
			todo = append(todo, at)
		}
	}
	// Any nonzero cell holds words that could not be separated.
	for _, c := range k {
		if c != 0 {
			return nil, nil, false
		}
	}
	return first, second, true
}

// single returns the word in cell i if the cell holds exactly one. sign is 1 if the word belongs to
// the first sketch, -1 if it belongs to the second, and 0 if the cell holds no word or several.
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

// A Range is the half-open interval of buckets [From, To).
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

// Find maps words that were decoded from a sketch back to their keys and stamps, in one scan of the
// replica. It returns only elements in range g for which the offer callback returns true. If two
// elements share a word by chance, both are returned. Elements removed since the sketch was made
// are not found. Find sorts words in place.
func Find(d *Digest, r Replica, g Range, salt uint64, words []uint64, offer func(e *cache.Element) bool) (out []Entry) {
	if len(words) == 0 {
		return nil
	}
	const few = 1 << 16
	var some [few / 64]uint64 // a bitmap filter that avoids the binary search for most elements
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

// A keyArena copies keys into shared blocks while they wait to be sent in a sync. A replica stores
// a key and its value in one allocation, so retaining the original key would keep the value in
// memory after its eviction.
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
