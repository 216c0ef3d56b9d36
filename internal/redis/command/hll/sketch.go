// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"lateral/internal/base/borrow"
)

const (
	indexBits    = 14
	registers    = 1 << indexBits
	registerBits = 6
	registerMask = 1<<registerBits - 1
	maxRank      = 64 - indexBits + 1

	magic      = "HYLL"
	encodingAt = len(magic)
	estimateAt = 8
	headerSize = 16
	staleBit   = 0x80 // set in the header's last byte if the cached estimate is out of date

	denseHeader  = magic + "\x00\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x80"
	sparseHeader = magic + "\x01\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x80"
)

// DenseSize is the length of every dense sketch.
const DenseSize = headerSize + bodySize

// Empty is the sketch of the empty set.
const Empty = sparseHeader + "\x7f\xff"

// The errors of this package.
var (
	ErrNoSketch = errors.New("the string is no HyperLogLog sketch")
	ErrCorrupt  = errors.New("the runs of a sparse sketch do not add up to its registers")
)

// IsDense reports whether a string is a dense sketch.
func IsDense(s string) bool { return len(s) == DenseSize && s[:encodingAt+1] == magic+"\x00" }

func isSparse(s string) bool { return len(s) >= headerSize && s[:encodingAt+1] == magic+"\x01" }

// Check returns ErrNoSketch unless s has the header of a sketch. It does not validate the runs of a
// sparse sketch; see Validate.
func Check(s string) error {
	if IsDense(s) || isSparse(s) {
		return nil
	}
	return ErrNoSketch
}

// Has reports whether adding the elements would leave the sketch unchanged. It returns false if the
// string is not a sketch.
func Has(sketch string, elements [][]byte) bool {
	if Check(sketch) != nil {
		return false
	}
	for _, element := range elements {
		index, rank := registerAndRank(element)
		if valueAt(sketch, index) < rank {
			return false
		}
	}
	return true
}

// valueAt returns the value of a register in a sketch that has passed Check. It returns 0 if a
// corrupt sparse sketch ends before that register.
func valueAt(sketch string, index int) uint8 {
	if sketch[encodingAt] == 0 {
		return denseValue(sketch[headerSize:], index)
	}
	found, _ := seek(sketch, index)
	return found.value
}

// Add adds elements to a sketch and returns the result, which may share memory with the argument,
// as with append. A dense sketch is changed in place.
func Add(sketch []byte, elements [][]byte) (_ []byte, changed bool, err error) {
	if err := Check(borrow.String(sketch)); err != nil {
		return nil, false, err
	}
	for _, element := range elements {
		index, rank := registerAndRank(element)
		var raised bool
		sketch, raised, err = raise(sketch, index, rank)
		if err != nil {
			return nil, false, err
		}
		changed = changed || raised
	}
	if changed {
		sketch[headerSize-1] |= staleBit
	}
	return sketch, changed, nil
}

// raise sets a register to rank if that is higher than its value. It converts a sparse sketch to
// the dense encoding if necessary.
func raise(sketch []byte, index int, rank uint8) (_ []byte, raised bool, err error) {
	if sketch[encodingAt] != 0 {
		sketch, raised, err = raiseSparse(sketch, index, rank)
		if err != errNeedsDense {
			return sketch, raised, err
		}
		sketch, err = toDense(sketch)
		if err != nil {
			return nil, false, err
		}
	}
	return sketch, raiseDense(sketch[headerSize:], index, rank), nil
}

func toDense(sparse []byte) ([]byte, error) {
	var u Union
	if err := u.Add(borrow.String(sparse)); err != nil {
		return nil, err
	}
	return u.encodeDense(), nil
}

// registerAndRank hashes an element, and returns its register index and its rank.
func registerAndRank(element []byte) (index int, rank uint8) {
	h := murmur64A(element)
	return int(h % registers), uint8(min(bits.TrailingZeros64(h>>indexBits)+1, maxRank))
}

// murmur64A is Austin Appleby's public-domain MurmurHash64A, with the seed that the encoding prescribes.
func murmur64A(data []byte) uint64 {
	const seed, multiplier, shift = 0xadc83b19, 0xc6a4a7935bd1e995, 47
	h := seed ^ uint64(len(data))*multiplier
	for ; len(data) >= 8; data = data[8:] {
		word := binary.LittleEndian.Uint64(data) * multiplier
		word = (word ^ word>>shift) * multiplier
		h = (h ^ word) * multiplier
	}
	if len(data) > 0 {
		for i, c := range data {
			h ^= uint64(c) << (8 * i)
		}
		h *= multiplier
	}
	h = (h ^ h>>shift) * multiplier
	return h ^ h>>shift
}
