// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"math"
	"math/bits"
)

// checkUint32 returns argument i, rounded to an integer and reduced modulo 2^32.
func checkUint32(l *state, i int) uint32 {
	f := math.RoundToEven(checkNumber(l, i))
	if math.Abs(f) >= 1<<63 { // for smaller numbers, the integer conversion below does the reduction
		f = math.Mod(f, 1<<32)
	}
	return uint32(int64(f))
}

func int32Result(l *state, n uint32) int {
	l.push(number(int32(n)))
	return 1
}

func folded(f func(a, b uint32) uint32) nativeFunc {
	return func(l *state) int {
		n := checkUint32(l, 1)
		for i := 2; i <= l.argCount(); i++ {
			n = f(n, checkUint32(l, i))
		}
		return int32Result(l, n)
	}
}

func shifted(f func(a uint32, by int) uint32) nativeFunc {
	return func(l *state) int { return int32Result(l, f(checkUint32(l, 1), int(checkUint32(l, 2)&31))) }
}

// bitFuncs is the bit library, which follows LuaJIT's BitOp: arguments are reduced modulo 2^32, and
// results are signed.
var bitFuncs = map[string]nativeFunc{
	"tobit":   func(l *state) int { return int32Result(l, checkUint32(l, 1)) },
	"bnot":    func(l *state) int { return int32Result(l, ^checkUint32(l, 1)) },
	"band":    folded(func(a, b uint32) uint32 { return a & b }),
	"bor":     folded(func(a, b uint32) uint32 { return a | b }),
	"bxor":    folded(func(a, b uint32) uint32 { return a ^ b }),
	"lshift":  shifted(func(a uint32, by int) uint32 { return a << by }),
	"rshift":  shifted(func(a uint32, by int) uint32 { return a >> by }),
	"arshift": shifted(func(a uint32, by int) uint32 { return uint32(int32(a) >> by) }),
	"rol":     shifted(func(a uint32, by int) uint32 { return bits.RotateLeft32(a, by) }),
	"ror":     shifted(func(a uint32, by int) uint32 { return bits.RotateLeft32(a, -by) }),
	"bswap":   func(l *state) int { return int32Result(l, bits.ReverseBytes32(checkUint32(l, 1))) },
	"tohex": func(l *state) int {
		n := optInt(l, 2, 8)
		form := "%0*x"
		if n < 0 {
			n, form = -n, "%0*X"
		}
		digits := fmt.Sprintf(form, 8, checkUint32(l, 1))
		return result(l, str(digits[8-min(uint(n), 8):]))
	},
}
