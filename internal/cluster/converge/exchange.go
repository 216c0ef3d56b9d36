// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"encoding/binary"

	"lateral/internal/base/valuecodec"
)

// FirstLevel is the level of the first sketch that two nodes exchange, which takes 1.5 KiB. The
// size of a sketch doubles with each level.
const FirstLevel = 6

// NextLevel returns the sketch level to try if there are too many differences to decode at the
// given level, or 0 if there is none. The next sketch is 4 to 8 times as large.
func NextLevel(level int) int { return nextLevels[level] }

var nextLevels = map[int]int{6: 8, 8: 11, 11: 14, 14: 17}

// SketchFor returns a sketch of part of a replica. It uses the sketch maintained by the digest if
// possible, and otherwise scans the replica.
func SketchFor(d *Digest, r Replica, g Range, level int, salt uint64) Sketch {
	if salt == 0 && level <= KeptLevel && g == All {
		return d.Sketch(level)
	}
	return SketchOf(d, r, g, level, salt)
}

// AppendWords appends the cells of a sketch, or the words decoded from one, as big-endian integers.
func AppendWords(b []byte, words []uint64) []byte {
	for _, w := range words {
		b = binary.BigEndian.AppendUint64(b, w)
	}
	return b
}

// ReadWords decodes the rest of a frame as a list of 64-bit values. It marks sc as failed if the
// length is not a multiple of 8, or if there are more than maxWords values.
func ReadWords(sc *valuecodec.Reader, maxWords int) []uint64 {
	if len(sc.Rest)%8 != 0 || len(sc.Rest)/8 > maxWords {
		sc.Fail("a list of the wrong length")
		return nil
	}
	out := make([]uint64, len(sc.Rest)/8)
	for i := range out {
		out[i] = sc.Uint64()
	}
	return out
}
