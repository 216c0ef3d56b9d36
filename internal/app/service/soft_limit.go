// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/debug"
	"sync"
)

// When data, buffers and gaps together reach the soft limit of Go's runtime, the collector runs without a pause, and the
// heap grows all the same. Two things restore its room: at once a stretch of the soft limit, and if that lasts, less data.

// runtimeLimit is the soft limit of this process.
var runtimeLimit stretchableLimit

type stretchableLimit struct {
	mu            sync.Mutex // guards the fields below
	base          int64
	stretch, most int64
}

func (l *stretchableLimit) set(base, mostStretch int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.base, l.stretch, l.most = base, 0, mostStretch
	debug.SetMemoryLimit(base)
}

// fit stretches the limit for a heap, and returns the room for garbage without the stretch, which may be negative.
func (l *stretchableLimit) fit(h heapState) (room int64) {
	const headroomPercent = 3 // by which the runtime aims below its limit
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.most == 0 {
		return h.room
	}
	room = (l.base-h.tables-h.gaps)/100*(100-headroomPercent) - h.live
	wanted := l.most / 3 * 2
	stretch := min(max(wanted-room, 0), l.most)
	if stretch != l.stretch { // a change stops the world
		l.stretch = stretch
		debug.SetMemoryLimit(l.base + stretch)
	}
	return room
}

// A shortage is by how much data has to stay below its part, because other things have taken the room for garbage. It
// falls at once, and rises in steps, so that one large request neither empties a cache nor has writes refused.
type shortage struct {
	mu      sync.Mutex // guards the fields below
	bytes   int64
	samples int   // since the last step
	least   int64 // that they have asked for
	hadRoom bool  // one of them
}

// sample follows a collection. unused is what data leaves of its part.
func (s *shortage) sample(room, unused int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wanted := max(unused-room, 0)
	if s.samples == 0 {
		s.least, s.hadRoom = wanted, false
	}
	s.samples++
	s.bytes, s.least, s.hadRoom = min(s.bytes, wanted), min(s.least, wanted), s.hadRoom || room >= 0
}

// step is called once or twice a second.
func (s *shortage) step(limit int64) {
	const stepPart, leastSamples = 32, 3
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.samples < leastSamples {
		return
	}
	if s.hadRoom {
		s.bytes -= s.bytes / 8
	} else {
		s.bytes = min(s.bytes+limit/stepPart, s.least)
	}
	s.samples = 0
}

func (s *shortage) load() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}
