// SPDX-License-Identifier: Apache-2.0

package store

import "math/bits"

// A hashIndex maps the hash of a key to the key's slot. It is a hash table with linear probing.
type hashIndex struct {
	// The number of cells is a power of two. They are at most about 3/4 full, and shrink when they
	// are less than 1/16 full and more than smallIndex.
	cells []uint32
	// slotMask selects the bits of a cell that hold the slot. It is the shard's largest number of
	// cells so far, minus 1.
	slotMask uint32
}

func (x *hashIndex) mask() uint32 { return uint32(len(x.cells) - 1) }

// cell returns the value that the index holds for an entry. The bits in slotMask hold slot+1. The
// bits above hold part of the key's hash (see tagOf), so that probing rarely has to load a wrong
// entry. An empty cell is 0.
func (x *hashIndex) cell(hash, slot uint32) uint32 { return tagOf(hash)&^x.slotMask | (slot + 1) }

// bucketBits is how many low bits of the bucket number a cell stores. They let a scan distinguish
// neighbouring buckets without loading the key, and a removal find a cell's bucket (see displacement).
const bucketBits = 6

// storedBuckets returns how many neighbouring buckets the stored bits can distinguish.
func (x *hashIndex) storedBuckets() uint32 { return min(1<<bucketBits, uint32(len(x.cells))) }

// tagOf arranges the bits of a hash for storing in the upper part of an index cell. The low
// bucketBits bits come first. They are followed by the hash's highest bits, which do not choose the
// bucket and so tell the keys of one bucket apart.
func tagOf(hash uint32) uint32 { return bits.RotateLeft32(hash, -bucketBits) }

func (x *hashIndex) slotIn(cell uint32) uint32 { return cell&x.slotMask - 1 }

// mayMatch reports whether cell may belong to a key with the given hash.
func (x *hashIndex) mayMatch(cell, hash uint32) bool { return (cell^tagOf(hash))&^x.slotMask == 0 }

func (x *hashIndex) add(hash, slot uint32) {
	mask := x.mask()
	i := hash & mask
	for x.cells[i] != 0 {
		i = (i + 1) & mask
	}
	x.cells[i] = x.cell(hash, slot)
}

// position returns where the cell of an entry is. The entry must be in the index.
func (x *hashIndex) position(hash, slot uint32) uint32 {
	mask, cell := x.mask(), x.cell(hash, slot)
	i := hash & mask
	for x.cells[i] != cell {
		i = (i + 1) & mask
	}
	return i
}

// renumber records that an entry has moved to another slot.
func (x *hashIndex) renumber(hash, from, to uint32) {
	x.cells[x.position(hash, from)] = x.cell(hash, to)
}

// removeFromIndex removes the cell of an entry from x, which is s.index or s.resize.next.
func (s *shard) removeFromIndex(x *hashIndex, hash, slot uint32) {
	mask, i := x.mask(), x.position(hash, slot)
	run := i // will be the first cell of the run of occupied cells that contains i
	for x.cells[(run-1)&mask] != 0 {
		run = (run - 1) & mask
	}
	// Backward-shift deletion: move up each later cell that probing could no longer reach across
	// the hole.
	for j := (i + 1) & mask; x.cells[j] != 0; j = (j + 1) & mask {
		if s.displacement(x, j, run) >= (j-i)&mask {
			x.cells[i] = x.cells[j]
			i = j
		}
	}
	x.cells[i] = 0
}

// displacement returns how far the cell at position at of x is from the bucket that its key hashes
// to. run is the first cell of the surrounding run of occupied cells, and that bucket cannot lie
// before it. A cell stores the low bits of its bucket number, which in a short run are enough to
// compute the distance. That avoids the cache misses for loading the entry and its key.
func (s *shard) displacement(x *hashIndex, at, run uint32) uint32 {
	const shift = 32 - bucketBits
	cell, mask, period := x.cells[at], x.mask(), x.storedBuckets()
	least := (at - cell>>shift) & (period - 1)
	if x.slotMask>>shift == 0 && least+period > (at-run)&mask {
		return least
	}
	return (at - s.hashOf(s.at(x.slotIn(cell)))) & mask
}
