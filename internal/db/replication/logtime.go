// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/cmdlock"
)

// A Tick places a time of the primary's clock in its log: every later change was made at that time or
// after it. So a member that has the log up to there may remove what had expired by then.
type Tick struct {
	Time   int64  `json:"time,omitempty"` // ms since 1970
	Logged uint64 `json:"logged,omitempty"`
}

// Ticks is the time of the log, as primary and as follower.
type Ticks struct {
	core       *core
	memberList *MemberList

	own     Tick
	takenAt time.Time
	queued  bool // a job is to take the next

	reached atomic.Int64 // the time of the last tick that the log has been applied up to
}

// LogTime returns the time by which this member may remove what has expired. It is now on the primary,
// and never later.
func (t *Ticks) LogTime(now int64) int64 {
	if t.core.Acts() {
		return now
	}
	return min(now, t.reached.Load())
}

// renew takes a tick while the gate is free. It holds up clients for one only if that is long overdue.
func (t *Ticks) renew(now time.Time) {
	free := t.core.commandLock.Try(cmdlock.Exclusive)
	if free {
		t.take()
		t.core.commandLock.Unlock()
	} else if !t.queued && now.Sub(t.takenAt) > t.core.config.Silence/2 {
		t.queued = true
		t.core.queue.push(executorJob{tick: true})
	}
}

// take makes a tick. It needs the gate exclusively, because every writer reads the clock under the gate.
func (t *Ticks) take() {
	t.own = Tick{Time: t.core.config.Now().UnixMilli(), Logged: t.core.logEnd()}
	if t.core.leading.Load() {
		t.reached.Store(t.own.Time)
		t.core.marker.mark(t.core.log, true)
	}
	t.takenAt = time.Now()
}

func (t *Ticks) runJob() {
	t.core.mu.Lock()
	defer t.core.mu.Unlock()
	t.queued = false
	t.take()
}

// receive keeps a tick unless an earlier one is still ahead: a member that always lags would reach none.
func (t *Ticks) receive(from *member, tick Tick) {
	if from != t.memberList.primary || !from.state.Acting {
		return
	}
	t.reconcile()
	if from.tick == (Tick{}) {
		from.tick = tick
	}
	t.reconcile()
}

func (t *Ticks) reconcile() {
	m := t.memberList.primary
	if m == nil || m.tick == (Tick{}) {
		return
	}
	if t.core.followed.complete && t.core.followed.applied >= m.tick.Logged {
		t.reached.Store(m.tick.Time)
		m.tick = Tick{}
	}
}

// Settled returns a version time up to which the log has no further change, or 0. Earlier tombstones are of no use.
func (t *Ticks) Settled() uint64 {
	const margin = 1000 // ms by which the next primary's clock may be behind
	return cache.StampAt(max(t.reached.Load()-margin, 0), 0).Time
}
