// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// A crowd tells whether many clients keep a loop nearly busy. If that waited in epoll, every few
// requests a client's write would have to wake it, which costs both sides a tenth of their CPU
// time. So it sleeps for a moment instead, as a network card coalesces interrupts. A few clients
// that wait for each answer would lose more than that.
type crowd struct {
	mayPause bool // another processor runs goroutines meanwhile
	turns    uint64
	recent   int // turns of one among many clients, since the last empty poll
}

const (
	crowdFrom = 32   // turns of others between two of a client
	pauseNs   = 1000 // the kernel adds its timer slack, 50 µs by default
)

func (c *crowd) served(s *sock) {
	if c.turns++; c.turns-s.lastTurn > crowdFrom {
		c.recent++
	}
	s.lastTurn = c.turns
}

// pause is called after an empty poll, and reports whether it has slept.
func (c *crowd) pause(busy bool) bool {
	pays := busy && c.mayPause && c.recent > 0
	if c.recent = 0; pays { // time.Sleep would take a millisecond
		unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&unix.Timespec{Nsec: pauseNs})), 0, 0)
	}
	return pays
}
