// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/cmdlock"
)

// A Tick pairs a time on the primary's clock with a log index. Every change after the index was
// made at that time or later. So a replica that has applied the log up to the index may remove the
// keys that had expired by that time: no later change can depend on them.
type Tick struct {
	Time   int64  `json:"time,omitempty"` // ms since 1970
	Logged uint64 `json:"logged,omitempty"`
}

// Ticks tracks the time by which keys expire. The primary takes ticks and sends them in heartbeats,
// and a replica advances its time as it applies the log.
type Ticks struct {
	core       *core
	memberList *MemberList

	own     Tick
	takenAt time.Time
	queued  bool // an executor job to record the next Tick is queued

	// reached is the primary's time, in ms, up to which this host may remove expired keys.
	reached atomic.Int64
}

// LogTime returns the time up to which this host may remove expired keys. On the active primary
// that is the current time. On a replica it is the primary's time at the part of the log that has
// been applied, but never later than the current time.
func (t *Ticks) LogTime(now int64) int64 {
	if t.core.IsActivePrimary() {
		return now
	}
	return min(now, t.reached.Load())
}

// renew records a new Tick (the current time and log index) if the command lock is free. If the
// lock has been busy for long, it queues an executor job instead. That is a last resort, because
// the job makes clients wait.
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

// take records the current time and log index as a new Tick. The caller holds the command lock
// exclusively. Writers read the clock under that lock, so no later change can have an earlier time.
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

// receive stores a Tick from the primary, unless this replica has not yet applied the log up to the
// previous one. If each new Tick replaced the pending one, a replica that always lags would never
// reach any, and would never expire keys.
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

// Settled returns a stamp time (see cache.Stamp) such that no future log record has an earlier one,
// or 0. Tombstones from before that time are no longer needed.
func (t *Ticks) Settled() uint64 {
	const margin = 1000 // ms by which the next primary's clock may be behind
	return cache.StampAt(max(t.reached.Load()-margin, 0), 0).Time
}
