// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"encoding/binary"
	"math/bits"
)

// bodySize is the size in bytes of a dense sketch without its header. The functions in this file
// operate on that body.
const bodySize = registers * registerBits / 8

// registerWindow returns the offset of the two bytes that contain a register, and the register's
// bit position within them.
func registerWindow(index int) (at, shift int) {
	bit := index * registerBits
	at = min(bit/8, bodySize-2) // the last register lies in the last byte
	return at, bit - 8*at
}

func denseValue(body string, index int) uint8 {
	at, shift := registerWindow(index)
	pair := uint16(body[at]) | uint16(body[at+1])<<8
	return uint8(pair>>shift) & registerMask
}

// raiseDense sets a register to rank if that is higher than its value, and reports whether the
// register changed.
func raiseDense(body []byte, index int, rank uint8) (raised bool) {
	at, shift := registerWindow(index)
	pair := binary.LittleEndian.Uint16(body[at:])
	if uint8(pair>>shift)&registerMask >= rank {
		return false
	}
	binary.LittleEndian.PutUint16(body[at:], pair&^(registerMask<<shift)|uint16(rank)<<shift)
	return true
}

// A block is 32 registers, which fill three 64-bit words. mergeDense treats a block as one 192-bit
// number. high0, high1 and high2 mask the highest bit of each register in the three words.
const (
	blockBytes = 24

	high0 = 0x0820820820820820
	high1 = 0x2082082082082082
	high2 = 0x8208208208208208
)

// mergeDense sets each register of body to the maximum of its own value and the value in other. It
// compares a block of registers at a time, without unpacking them.
func mergeDense(body []byte, other string) (changed bool) {
	le := binary.LittleEndian
	for ; len(body) >= blockBytes && len(other) >= blockBytes; body, other = body[blockBytes:], other[blockBytes:] {
		a0, b0 := le.Uint64(body), le.Uint64([]byte(other[:8]))
		a1, b1 := le.Uint64(body[8:]), le.Uint64([]byte(other[8:16]))
		a2, b2 := le.Uint64(body[16:]), le.Uint64([]byte(other[16:24]))

		// Compare the lower five bits of all registers with one subtraction: a register of the
		// difference keeps its highest bit if a's lower bits are at least b's. The less words then
		// mark the registers in which a is less than b.
		low0, carry := bits.Sub64(a0|high0, b0&^high0, 0)
		low1, carry := bits.Sub64(a1|high1, b1&^high1, carry)
		low2, _ := bits.Sub64(a2|high2, b2&^high2, carry)
		less0 := high0 &^ atLeast(a0, b0, low0)
		less1 := high1 &^ atLeast(a1, b1, low1)
		less2 := high2 &^ atLeast(a2, b2, low2)
		if less0|less1|less2 == 0 {
			continue
		}

		// Expand each mark into a mask of the whole register, and take those registers from b.
		// Subtracting a register's lowest bit from its highest bit sets the five lower bits.
		take0, carry := bits.Sub64(less0, less0>>5|less1<<59, 0)
		take1, carry := bits.Sub64(less1, less1>>5|less2<<59, carry)
		take2, _ := bits.Sub64(less2, less2>>5, carry)
		le.PutUint64(body, a0^(a0^b0)&(take0|less0))
		le.PutUint64(body[8:], a1^(a1^b1)&(take1|less1))
		le.PutUint64(body[16:], a2^(a2^b2)&(take2|less2))
		changed = true
	}
	return changed
}

// atLeast computes a >= b for each bit position. Where a and b differ, the result is a's bit. Where
// they are equal, the result is tie's bit.
func atLeast(a, b, tie uint64) uint64 { return tie ^ (tie^a)&(a^b) }

// A group is eight registers, which fill exactly six bytes and so fit in one word.
const (
	groupRegisters = 8
	groupBytes     = 6
)

func groupAt(body string, at int) uint64 {
	b := []byte(body[at : at+groupBytes])
	return uint64(binary.LittleEndian.Uint32(b)) | uint64(binary.LittleEndian.Uint16(b[4:]))<<32
}

func countDense(body string) int64 {
	// Spread the counts over four histograms, because consecutive increments of the same counter
	// would stall the processor.
	var parts [4]histogram
	for at := 0; at < bodySize; at += groupBytes {
		group := groupAt(body, at)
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
