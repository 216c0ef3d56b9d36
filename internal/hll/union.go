// SPDX-License-Identifier: Apache-2.0

package hll

import "encoding/binary"

const (
	groupRegisters = 8
	groupBytes     = groupRegisters * registerBits / 8
	groups         = registers / groupRegisters

	groupMask = 1<<(8*groupBytes) - 1
	highBits  = groupMask / registerMask << (registerBits - 1) // of each register of a group
	lowBits   = groupMask &^ highBits
)

// A Union has the elements of several sketches. The zero Union has none.
type Union struct {
	groups [groups]uint64 // eight registers each, packed as in a dense sketch
	dense  bool           // one of the sketches was
}

// Add adds the elements of a sketch. After an error the Union has some of them.
func (u *Union) Add(sketch string) error {
	switch {
	case IsDense(sketch):
		u.addDense(sketch)
		return nil
	case isSparse(sketch):
		return eachRun(sketch, u.addRun)
	}
	return ErrNoSketch
}

func (u *Union) addDense(sketch string) {
	u.dense = true
	words := sketch[headerSize-2 : DenseSize] // a word that ends with a group never exceeds the sketch
	for i := range u.groups {
		group := binary.LittleEndian.Uint64([]byte(words[i*groupBytes:i*groupBytes+8])) >> 16
		u.groups[i] = maxOfGroups(u.groups[i], group)
	}
}

// maxOfGroups returns the larger of each pair of registers, without unpacking them.
func maxOfGroups(a, b uint64) uint64 {
	differ := a ^ b
	lowAtLeast := (a | highBits) - b&lowBits // a high bit stays if a's lower bits are at least b's
	atLeast := (a&differ | lowAtLeast&^differ) & highBits
	takeA := atLeast<<1 - atLeast>>(registerBits-1)
	return b ^ differ&takeA
}

func (u *Union) addRun(first int, r run) {
	for index := first; index < first+r.length; index++ {
		group := &u.groups[index/groupRegisters]
		*group = maxOfGroups(*group, uint64(r.value)<<(index%groupRegisters*registerBits))
	}
}

// Sketch encodes the union. It is sparse if all its sketches were, and it fits.
func (u *Union) Sketch() []byte {
	if !u.dense {
		if sparse := u.encodeSparse(); len(sparse) <= maxSparseSize {
			return sparse
		}
	}
	return u.encodeDense()
}

func (u *Union) encodeDense() []byte {
	const spare = 8 - groupBytes
	sketch := make([]byte, DenseSize+spare)
	copy(sketch, denseHeader)
	for i := range u.groups {
		binary.LittleEndian.PutUint64(sketch[headerSize+i*groupBytes:], u.groups[i])
	}
	return sketch[:DenseSize]
}

func (u *Union) encodeSparse() []byte {
	sketch := []byte(sparseHeader)
	var current run
	for i := range u.groups {
		group := u.groups[i]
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

// Estimate returns about how many distinct elements the union has.
func (u *Union) Estimate() int64 {
	var parts [4]histogram // increments of one counter would have to wait for each other
	for i := range u.groups {
		group := u.groups[i]
		if group == 0 {
			parts[0][0] += groupRegisters
			continue
		}
		parts[0][group&registerMask]++
		parts[1][group>>6&registerMask]++
		parts[2][group>>12&registerMask]++
		parts[3][group>>18&registerMask]++
		parts[0][group>>24&registerMask]++
		parts[1][group>>30&registerMask]++
		parts[2][group>>36&registerMask]++
		parts[3][group>>42&registerMask]++
	}
	for value := range parts[0] {
		parts[0][value] += parts[1][value] + parts[2][value] + parts[3][value]
	}
	return parts[0].estimate()
}
