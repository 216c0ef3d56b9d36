// SPDX-License-Identifier: Apache-2.0

package hll

import (
	"encoding/binary"
	"math/bits"
)

// The functions here take the body of a dense sketch, without its header.
const bodySize = registers * registerBits / 8

// registerWindow returns the first of two bytes that contain a register, and the register's position in them.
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

func raiseDense(body []byte, index int, rank uint8) (raised bool) {
	at, shift := registerWindow(index)
	pair := binary.LittleEndian.Uint16(body[at:])
	if uint8(pair>>shift)&registerMask >= rank {
		return false
	}
	binary.LittleEndian.PutUint16(body[at:], pair&^(registerMask<<shift)|uint16(rank)<<shift)
	return true
}

// A block is 32 registers, which are one number of three words. These are the highest bits of its registers.
const (
	blockBytes = 24

	high0 = 0x0820820820820820
	high1 = 0x2082082082082082
	high2 = 0x8208208208208208
)

// mergeDense gives each register the larger of its value and that in another body, without unpacking them.
func mergeDense(body []byte, other string) (changed bool) {
	le := binary.LittleEndian
	for ; len(body) >= blockBytes && len(other) >= blockBytes; body, other = body[blockBytes:], other[blockBytes:] {
		a0, b0 := le.Uint64(body), le.Uint64([]byte(other[:8]))
		a1, b1 := le.Uint64(body[8:]), le.Uint64([]byte(other[8:16]))
		a2, b2 := le.Uint64(body[16:]), le.Uint64([]byte(other[16:24]))

		// In this difference a register keeps its highest bit if a's lower five are at least b's.
		low0, carry := bits.Sub64(a0|high0, b0&^high0, 0)
		low1, carry := bits.Sub64(a1|high1, b1&^high1, carry)
		low2, _ := bits.Sub64(a2|high2, b2&^high2, carry)
		less0 := high0 &^ atLeast(a0, b0, low0)
		less1 := high1 &^ atLeast(a1, b1, low1)
		less2 := high2 &^ atLeast(a2, b2, low2)
		if less0|less1|less2 == 0 {
			continue
		}

		// Subtracting a register's lowest bit from its highest sets the five lower ones.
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

// atLeast decides by the bit of a where a and b differ, and by that of tie elsewhere.
func atLeast(a, b, tie uint64) uint64 { return tie ^ (tie^a)&(a^b) }

// A group is the registers that one word holds in whole bytes.
const (
	groupRegisters = 8
	groupBytes     = 6
)

func groupAt(body string, at int) uint64 {
	b := []byte(body[at : at+groupBytes])
	return uint64(binary.LittleEndian.Uint32(b)) | uint64(binary.LittleEndian.Uint16(b[4:]))<<32
}

func countDense(body string) int64 {
	var parts [4]histogram // increments of one counter would have to wait for each other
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
