// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/textfmt"
)

// A process that is paused (SIGSTOP, swapping, a suspended machine) may be excluded by its peers
// meanwhile. When it resumes, it may see client requests before it sees the exclusion. So with
// Acks=linked, regions serve clients only until maxPause after the supervisor's last reconcile
// pass. After a longer pause, the node asks its peers to confirm that it has caught up. A node that
// has just loaded a region asks for the same confirmation.

// maxPause is the longest interval between two periodic checks of the supervisor that counts as
// normal. A longer interval means that the process was paused.
const maxPause = 250 * time.Millisecond

// A pauseDetector detects pauses of this process from the intervals between reconcile passes. Its
// times are in ns of Config.Now, because the monotonic clock stops while the machine is suspended.
type pauseDetector struct {
	reconciled atomic.Int64 // time of the last reconcile pass; 0 while passes are not periodic
	ended      atomic.Int64 // when the last pause ended
}

// note records a reconcile pass, and reports whether the process was paused since the previous
// pass.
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

// timeSincePause returns how long this process has been running without a known pause.
func (s *Supervisor) timeSincePause() time.Duration {
	pauses, now := &s.pauses, s.c.Now().UnixNano()
	if last := pauses.reconciled.Load(); last != 0 && now-last > int64(maxPause) {
		return 0 // a pause has just ended, and the supervisor has not recorded it yet
	}
	if ended := pauses.ended.Load(); ended <= now {
		return time.Duration(now - ended)
	}
	return time.Duration(now) // the clock was set back
}

// pausedWithin reports whether this process was paused at any time in the last d.
func (s *Supervisor) pausedWithin(d time.Duration) bool { return s.timeSincePause() <= d }

// A confirmationWait tracks the wait for one peer to confirm that this node has caught up with the
// peer's log; see healthReport.Ask.
type confirmationWait struct {
	began  time.Time // when the wait began; zero if no confirmation is awaited
	heard  time.Time // when a frame from the peer was last noticed
	frames uint64    // Link.framesIn at that time
}

// requestConfirmations asks peers to confirm that this node has caught up with their logs. It asks
// the linked peers, and those whose link closed after lostAfter. The caller holds Supervisor.mu.
func (s *Supervisor) requestConfirmations(now, lostAfter time.Time) {
	s.asked++
	for _, p := range s.memberList.All() {
		p.mu.Lock()
		if p.lastHello.Receive && (p.active != nil || p.lostAt.After(lostAfter)) {
			p.health.confirmation = confirmationWait{began: now, heard: now}
		}
		p.mu.Unlock()
	}
	s.wake()
}

// unconfirmed returns the name of a peer whose confirmation is still awaited, or "". The caller
// holds Supervisor.mu.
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

// awaitsConfirmationLocked reports whether this node should keep waiting for the peer to answer the
// confirmation request with the given number (healthReport.Ask). It gives up on a silent peer,
// which is itself paused or partitioned, and must not keep this node's clients blocked.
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
