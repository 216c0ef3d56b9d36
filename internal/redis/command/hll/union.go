// SPDX-License-Identifier: Apache-2.0

package hll

import "lateral/internal/base/borrow"

// A Union accumulates the elements of several sketches. The zero Union is empty.
type Union struct {
	body  [bodySize]byte // the registers, in the dense encoding
	dense bool           // at least one of the added sketches was dense
}

// Add adds the elements of a sketch. After an error, the Union may contain part of the sketch.
func (u *Union) Add(sketch string) error {
	u.dense = u.dense || IsDense(sketch)
	_, err := mergeInto(u.body[:], sketch)
	return err
}

// Validate returns an error if the string is not a valid sketch. It is the same error that
// Union.Add would return.
func Validate(sketch string) error {
	if isSparse(sketch) {
		return eachRun(sketch, func(int, run) {})
	}
	return Check(sketch)
}

// Merge adds the elements of a sketch that has passed Validate to a dense sketch, in place.
func Merge(dense []byte, valid string) (changed bool) {
	changed, _ = mergeInto(dense[headerSize:], valid)
	if changed {
		dense[headerSize-1] |= staleBit
	}
	return changed
}

func mergeInto(body []byte, sketch string) (changed bool, err error) {
	if IsDense(sketch) {
		return mergeDense(body, sketch[headerSize:]), nil
	}
	if !isSparse(sketch) {
		return false, ErrNoSketch
	}
	err = eachRun(sketch, func(first int, r run) {
		for index := first; index < first+r.length; index++ {
			raised := raiseDense(body, index, r.value)
			changed = changed || raised
		}
	})
	return changed, err
}

// Sketch encodes the union. The result is sparse if all added sketches were sparse and it fits the
// sparse size limit.
func (u *Union) Sketch() []byte {
	if !u.dense {
		if sparse := u.encodeSparse(); len(sparse) <= maxSparseSize {
			return sparse
		}
	}
	return u.encodeDense()
}

func (u *Union) encodeDense() []byte { return append([]byte(denseHeader), u.body[:]...) }

func (u *Union) encodeSparse() []byte {
	sketch, body := []byte(sparseHeader), borrow.String(u.body[:])
	var current run
	for at := 0; at < bodySize; at += groupBytes {
		group := groupAt(body, at)
		if group == 0 && current.value == 0 {
			current.length += groupRegisters
			continue
		}
		for range groupRegisters {
			if value := uint8(group & registerMask); value != current.value {
				sketch = appendRun(sketch, current)
				current = run{value: value}
			}
			current.length++
			group >>= registerBits
		}
	}
	return appendRun(sketch, current)
}

// Estimate returns the approximate number of distinct elements in the union.
func (u *Union) Estimate() int64 { return countDense(borrow.String(u.body[:])) }
