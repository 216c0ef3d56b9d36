// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"runtime/debug"
	"sync"
)

// When data, buffers and gaps together reach the soft limit of Go's runtime, the collector runs without a pause, and the
// heap grows all the same. A stretch of the soft limit restores its room at once, until there is less data (overhead.go).

// headroomPercent is by how much the runtime aims below its limit.
const headroomPercent = 3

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

// planned returns the soft limit without the stretch. If the operator has set it, that is the default for a memory limit.
func (l *stretchableLimit) planned(limit int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return cmp.Or(l.base, limit/100*softPercent)
}
