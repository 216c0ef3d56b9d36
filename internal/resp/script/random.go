// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

// A generator is the state of POSIX's lrand48, which Redis uses: a seed gives the same numbers
// as there. gopher-lua draws from the process's generator, which cannot be seeded.
type generator uint64

func openRandom(l *lua.LState, t *lua.LTable) {
	g := generator(rand.Uint64())
	t.RawSetString("random", l.NewFunction(g.random))
	t.RawSetString("randomseed", l.NewFunction(g.seed))
}

func (g *generator) seed(l *lua.LState) int {
	*g = generator(int64(l.CheckNumber(1)))<<16 | 0x330e
	return 0
}

func (g *generator) random(l *lua.LState) int {
	*g = (*g*0x5deece66d + 0xb) % (1 << 48)
	r := float64(*g>>17%math.MaxInt32) / math.MaxInt32
	if n := l.GetTop(); n > 2 {
		l.RaiseError("wrong number of arguments")
	} else if n > 0 {
		low, high := 1.0, math.Trunc(float64(l.CheckNumber(n)))
		if n == 2 {
			low = math.Trunc(float64(l.CheckNumber(1)))
		}
		if low > high {
			l.ArgError(n, "interval is empty")
		}
		r = math.Floor(r*(high-low+1)) + low
	}
	l.Push(lua.LNumber(r))
	return 1
}
