// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"errors"
	"slices"

	"lateral/internal/base/borrow"
)

const (
	maxSparseSize  = 3000 // Redis's default for hll-sparse-max-bytes
	maxSparseValue = 32   // the value field has 5 bits
	maxValueRun    = 4    // the length field of a run of nonzero values has 2 bits
	maxShortRun    = 64   // the length field of a short run of zeros has 6 bits

	valueTag    = 0x80
	longZeroTag = 0x40
)

var errNeedsDense = errors.New("the sparse encoding cannot hold it")

// A run is a sequence of adjacent registers with the same value.
type run struct {
	length int
	value  uint8
}

// runLengths maps the first byte of a run to the run's length, or to 0 if the run takes two bytes.
// Runs of zeros and of other values alternate unpredictably, so a table is faster than a branch.
var runLengths = func() (lengths [256]uint8) {
	for c := range lengths {
		switch {
		case c >= valueTag:
			lengths[c] = uint8(c%maxValueRun + 1)
		case c < longZeroTag:
			lengths[c] = uint8(c + 1)
		}
	}
	return lengths
}()

// runAt decodes the run at offset at, and returns the offset of the next run. If the run is
// truncated, next is beyond the end of the sketch.
func runAt(sketch string, at int) (r run, next int) {
	c := sketch[at]
	if length := runLengths[c]; length != 0 {
		return run{int(length), (c>>2&(maxSparseValue-1) + 1) * (c / valueTag)}, at + 1
	}
	if at+1 < len(sketch) {
		r.length = int(c-longZeroTag)<<8 + int(sketch[at+1]) + 1
	}
	return r, at + 2
}

// appendRun encodes a run of any length, with a value of at most maxSparseValue.
func appendRun(b []byte, r run) []byte {
	switch {
	case r.length == 0:
		return b
	case r.value != 0:
		for left := r.length; left > 0; left -= maxValueRun {
			b = append(b, valueTag|(r.value-1)<<2|uint8(min(left, maxValueRun)-1))
		}
		return b
	case r.length <= maxShortRun:
		return append(b, uint8(r.length-1))
	}
	return append(b, longZeroTag|uint8((r.length-1)>>8), uint8(r.length-1))
}

// eachRun calls f for each run of nonzero registers, with the index of the run's first register. It
// returns ErrCorrupt unless the runs cover exactly all registers.
func eachRun(sketch string, f func(first int, r run)) error {
	first, at := 0, headerSize
	for at < len(sketch) {
		var r run
		r, at = runAt(sketch, at)
		if first+r.length > registers {
			return ErrCorrupt
		}
		if r.value != 0 {
			f(first, r)
		}
		first += r.length
	}
	if first != registers || at != len(sketch) {
		return ErrCorrupt
	}
	return nil
}

// A runPosition locates a register within a sparse sketch: the run that contains the register, and
// where that run is encoded.
type runPosition struct {
	run
	before   int // the number of registers in the run before the sought register
	from, to int // the run's byte offsets in the sketch
}

func seek(sketch string, index int) (p runPosition, found bool) {
	for at := headerSize; at < len(sketch); {
		// Fast path: skip a one-byte run that ends before the register.
		if length := int(runLengths[sketch[at]]); length != 0 && length <= index {
			index -= length
			at++
			continue
		}
		r, next := runAt(sketch, at)
		if index < r.length {
			return runPosition{r, index, at, next}, true
		}
		index -= r.length
		at = next
	}
	return runPosition{}, false
}

// raiseSparse sets a register of a sparse sketch to rank if that is higher than its value. If the
// result does not fit the sparse encoding, it returns errNeedsDense and leaves the sketch
// unchanged.
func raiseSparse(sketch []byte, index int, rank uint8) (_ []byte, raised bool, err error) {
	p, found := seek(borrow.String(sketch), index)
	switch {
	case !found:
		return nil, false, ErrCorrupt
	case p.value >= rank:
		return sketch, false, nil
	case rank > maxSparseValue:
		return sketch, false, errNeedsDense
	}
	// Split the run into up to three: the registers before the raised register, that register, and
	// the registers after it.
	parts := appendRun(make([]byte, 0, 8), run{p.before, p.value})
	parts = appendRun(parts, run{1, rank})
	changed := p.from + len(parts) - 1
	parts = appendRun(parts, run{p.length - p.before - 1, p.value})
	growth := len(parts) - (p.to - p.from)
	if growth > 0 && len(sketch)+growth > maxSparseSize {
		return sketch, false, errNeedsDense
	}
	sketch = slices.Replace(sketch, p.from, p.to, parts...)
	return joinAround(sketch, changed, index), true, nil
}

// joinAround merges the single-register run at offset at with adjacent runs of the same value.
// index is the run's register.
func joinAround(sketch []byte, at, index int) []byte {
	if at > headerSize && joinable(sketch[at-1], sketch[at]) {
		// The preceding byte could also be the second byte of a long run of zeros, so check that a
		// run starts there.
		if previous, _ := seek(borrow.String(sketch), index-1); previous.from == at-1 {
			at--
			sketch = join(sketch, at)
		}
	}
	if at+1 < len(sketch) && joinable(sketch[at], sketch[at+1]) {
		sketch = join(sketch, at)
	}
	return sketch
}

func joinable(a, b byte) bool {
	return a >= valueTag && a>>2 == b>>2 && runLengths[a]+runLengths[b] <= maxValueRun
}

func join(sketch []byte, at int) []byte {
	sketch[at] += runLengths[sketch[at+1]]
	return slices.Delete(sketch, at+1, at+2)
}
