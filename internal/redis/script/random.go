// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"math/rand/v2"
	"sync"
)

// A generator is the state of math.random in one run. It is POSIX's lrand48, as in Redis, so a seed
// gives the same numbers as in Redis.
type generator struct {
	state  uint64
	seeded bool
	// ownSeed is the seed that Lateral chose because the script drew a number without calling
	// math.randomseed first. It is 0 otherwise.
	ownSeed uint64
}

func (g *generator) seed(l *state) int {
	g.state, g.seeded = uint64(checkInt(l, 1))<<16|0x330e, true
	return 0
}

func (g *generator) draw(l *state) int {
	if !g.seeded {
		l.run.host.NoteUndetermined()
		g.ownSeed = l.run.s.returnedSeeds.take()
		g.state, g.seeded = g.ownSeed, true
	}
	g.state = (g.state*0x5deece66d + 0xb) % (1 << 48)
	r := float64(g.state>>17%math.MaxInt32) / math.MaxInt32
	if n := l.argCount(); n > 2 {
		l.fail("wrong number of arguments")
	} else if n > 0 {
		low, high := 1.0, math.Trunc(checkNumber(l, n))
		if n == 2 {
			low = math.Trunc(checkNumber(l, 1))
		}
		if low > high {
			argError(l, n, "interval is empty")
		}
		r = math.Floor(r*(high-low+1)) + low
	}
	return result(l, number(r))
}

// ReturnSeed makes a later run of the script draw the same random numbers as this run. Call it when
// a run has been discarded and will be repeated on this host. Otherwise a branch that causes a
// restart, for example because its key must be fetched from a tier, would be taken too seldom.
func (r *Run) ReturnSeed() {
	if r.random.ownSeed != 0 {
		r.s.returnedSeeds.put(r.random.ownSeed)
	}
}

// A seedStack holds the seeds of a script's discarded runs. A run takes a seed before it returns
// one, so the stack is never larger than the number of concurrent runs.
type seedStack struct {
	mu    sync.Mutex
	seeds []uint64
}

func (s *seedStack) put(seed uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seeds = append(s.seeds, seed)
}

// take removes a seed from the stack, or returns a new seed if the stack is empty.
func (s *seedStack) take() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.seeds) - 1
	if last < 0 {
		return rand.Uint64()
	}
	seed := s.seeds[last]
	s.seeds = s.seeds[:last]
	return seed
}
