// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/textfmt"
)

// A process that stands still (SIGSTOP, swapping, a suspended machine) may be excluded meanwhile,
// and may find requests of clients before it finds that news. So with Acks=linked regions answer
// only until maxPause after the last review. After a longer pause the node asks its peers to
// confirm that it has caught up. A node that has just loaded a region asks the same.

// maxPause is the longest time between two reviews that does not count as a pause.
const maxPause = 250 * time.Millisecond

// pauseDetector is what the supervisor knows of pauses of this process, in ns of Config.Now: unlike the
// monotonic clock, that goes on while the machine is suspended.
type pauseDetector struct {
	reconciled atomic.Int64 // the last review; 0 while reviews are not periodic
	ended      atomic.Int64 // the last pause
}

// note records a review and reports whether a pause came before it.
func (s *pauseDetector) note(now time.Time, periodic bool) (paused bool) {
	last := s.reconciled.Load()
	paused = last != 0 && now.UnixNano()-last > int64(maxPause)
	if paused {
		s.ended.Store(now.UnixNano())
	}
	if periodic {
		s.reconciled.Store(now.UnixNano())
	} else {
		s.reconciled.Store(0)
	}
	return paused
}

// timeSincePause returns for how long this process has run without a known pause.
func (s *Supervisor) timeSincePause() time.Duration {
	pauses, now := &s.pauses, s.c.Now().UnixNano()
	if last := pauses.reconciled.Load(); last != 0 && now-last > int64(maxPause) {
		return 0 // the supervisor has not run yet since
	}
	if ended := pauses.ended.Load(); ended <= now {
		return time.Duration(now - ended)
	}
	return time.Duration(now) // the clock was set back
}

// pausedWithin reports whether this process has stood still in the last d.
func (s *Supervisor) pausedWithin(d time.Duration) bool { return s.timeSincePause() <= d }

// A confirmationWait is the wait for a peer to confirm this node's last Ask.
type confirmationWait struct {
	began  time.Time // zero if none is under way
	heard  time.Time // when the peer last showed that it is not silent
	frames uint64    // link.framesIn then
}

// requestConfirmations requests confirmations from the linked peers, and from those whose link has ended after a
// time. It is called with supervisor.mu.
func (s *Supervisor) requestConfirmations(now, lostAfter time.Time) {
	s.asked++
	for _, p := range s.memberList.All() {
		p.mu.Lock()
		able := p.lastHello.Version >= HealthVersion && p.lastHello.Receive
		if able && (p.active != nil || p.lostAt.After(lostAfter)) {
			p.health.confirmation = confirmationWait{began: now, heard: now}
		}
		p.mu.Unlock()
	}
	s.wake()
}

// unconfirmed names a peer whose confirmation is still awaited, or returns "". It is called with
// supervisor.mu.
func (s *Supervisor) unconfirmed(now time.Time) (name string) {
	for _, p := range s.memberList.All() {
		p.mu.Lock()
		if p.awaitsConfirmationLocked(now, s.asked) {
			name = textfmt.Host(p.lastHello.name())
		} else {
			p.health.confirmation = confirmationWait{}
		}
		p.mu.Unlock()
	}
	return name
}

// awaitsConfirmationLocked reports whether the peer's confirmation may still come. A peer that is silent
// stands still itself or is cut off, and must not hold this node's clients back.
func (p *Member) awaitsConfirmationLocked(now time.Time, asked uint64) bool {
	q, l := &p.health.confirmation, p.active
	switch {
	case q.began.IsZero(), p.left, p.health.in.Confirmed >= asked, now.Sub(q.began) >= p.m.c.LinkTimeout:
		return false
	case l == nil:
		q.heard = now
		return now.Sub(q.began) < SettleTime
	}
	if frames := l.framesIn.Load(); frames != q.frames {
		q.frames, q.heard = frames, now
	}
	return now.Sub(q.heard) < maxPause
}
