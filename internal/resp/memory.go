// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math/rand/v2"
	"time"

	"lateral/internal/collection"
	core "lateral/internal/region"
)

// A Memory lets the most frequent commands bypass Region, whose layers and copies of commands
// and elements cost more than the work itself. Whatever it declines goes to Region.
type Memory struct {
	*core.Region
	Writable func() bool
	// Timed is called after one call in SampleRate, on average.
	Timed      func(since time.Time, wrote bool)
	SampleRate int
}

// A sample chooses the calls of a client that are timed.
type sample struct {
	left  int       // calls up to the next one; negative before it is drawn
	since time.Time // of the current call, if left is 0
}

func (s *sample) begin(m *Memory) {
	if s.left--; s.left <= 0 {
		s.due(m)
	}
}

func (s *sample) due(m *Memory) {
	if s.left < 0 { // geometric, so that short connections are sampled like long ones
		s.left = int(rand.ExpFloat64() * (float64(m.SampleRate) - 0.5))
	}
	if s.left == 0 {
		s.since = time.Now()
	}
}

func (s *sample) end(m *Memory, wrote bool) {
	if s.left == 0 {
		m.Timed(s.since, wrote)
	}
}

// memory returns nil where the client has to see versions or elements from elsewhere, and where its
// time may be that of an exact region.
func (c *client) memory(r *region) *Memory {
	if c.script != nil || len(c.fetched) > 0 || c.f.hasExact && (c.db.base.exact != nil || c.execing) {
		return nil
	}
	return r.memory
}

// answerFromMemory answers with the text of a key or with null, and reports whether it has.
func (c *client) answerFromMemory(p place) bool {
	m := c.memory(p.r)
	if m == nil {
		return false
	}
	c.sample.begin(m)
	_, _, result := m.Borrow(c.now, p.name, c.out.Bulk)
	switch result {
	case core.Hit:
		c.sample.end(m, false)
		c.tally.hits++
	case core.Miss:
		c.tally.misses++
		c.out.Null()
	}
	return result != core.UseGet
}

func (c *client) viewInMemory(key []byte, kind collection.Kind, f func(*collection.Collection)) bool {
	p := c.at(key)
	m := c.memory(p.r)
	if m == nil {
		return false
	}
	if c.sample.begin(m); !m.View(c.now, p.name, kind, f) {
		return false
	}
	c.sample.end(m, false)
	c.tally.hits++
	return true
}

// memoryToWrite is memory for a write, after whose success wroteMemory must be called.
func (c *client) memoryToWrite(r *region) *Memory {
	m := c.memory(r)
	if m == nil || !m.Writable() {
		return nil
	}
	c.sample.begin(m)
	return m
}

func (c *client) wroteMemory(r *region) {
	c.sample.end(r.memory, true)
	c.writes(r)
	c.more(r)
}

func (c *client) editInMemory(p place, kind collection.Kind, f func(*collection.Edit) (bad string)) bool {
	m := c.memoryToWrite(p.r)
	if m == nil {
		return false
	}
	done, changed := m.Edit(c.now, p.name, kind, c.loop != nil, func(e *collection.Edit) bool { return f(e) == "" })
	if done {
		c.tally.hits++
	}
	if changed {
		c.wroteMemory(p.r)
	}
	return done
}
