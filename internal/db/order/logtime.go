// SPDX-License-Identifier: Apache-2.0

package order

import (
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/gate"
)

// A Tick places a time of the primary's clock in its log: every later change was made at that time or
// after it. So a member that has the log up to there may remove what had expired by then.
type Tick struct {
	Time   int64  `json:"time,omitempty"` // ms since 1970
	Logged uint64 `json:"logged,omitempty"`
}

// ticks is the time of the log, as primary and as follower. Order.mu guards all but reached.
type ticks struct {
	own     Tick
	takenAt time.Time
	queued  bool // a job is to take the next

	reached atomic.Int64 // the time of the last tick that the log has been applied up to
}

// LogTime returns the time by which this member may remove what has expired. It is now on the primary,
// and never later.
func (o *Order) LogTime(now int64) int64 {
	if o.Acts() {
		return now
	}
	return min(now, o.ticks.reached.Load())
}

// CommonAhead returns by how many ms the shared clock is ahead of the time of day that all hosts use alike.
func (o *Order) CommonAhead() int64 {
	if o.host.CommonAhead == nil {
		return 0
	}
	return o.host.CommonAhead()
}

// renewTick takes a tick while the gate is free. It holds up clients for one only if that is long overdue.
func (o *Order) renewTick(now time.Time) {
	free := o.gate.Try(gate.Exclusive)
	if free {
		o.takeTick()
		o.gate.Unlock()
	} else if !o.ticks.queued && now.Sub(o.ticks.takenAt) > o.config.Silence/2 {
		o.ticks.queued = true
		o.queue.push(job{tick: true})
	}
}

// takeTick needs the gate, exclusively: every writer reads the clock after it has taken that.
func (o *Order) takeTick() {
	o.ticks.own = Tick{Time: o.config.Now().UnixMilli(), Logged: o.logEnd()}
	if o.leading.Load() {
		o.ticks.reached.Store(o.ticks.own.Time)
		o.marker.mark(o.log, true)
	}
	o.ticks.takenAt = time.Now()
}

func (o *Order) runTickJob() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ticks.queued = false
	o.takeTick()
}

// receiveTick keeps a tick unless an earlier one is still ahead: a member that always lags would reach none.
func (o *Order) receiveTick(from *member, t Tick) {
	if from != o.primary || !from.state.Acting {
		return
	}
	o.reviewTick()
	if from.tick == (Tick{}) {
		from.tick = t
	}
	o.reviewTick()
}

func (o *Order) reviewTick() {
	m := o.primary
	if m == nil || m.tick == (Tick{}) {
		return
	}
	if f := &o.following; f.whole && f.applied >= m.tick.Logged {
		o.ticks.reached.Store(m.tick.Time)
		m.tick = Tick{}
	}
}

// Settled returns a version time up to which the log has no further change, or 0. Earlier tombstones are of no use.
func (o *Order) Settled() uint64 {
	const margin = 1000 // ms by which the next primary's clock may be behind
	return cache.StampAt(max(o.ticks.reached.Load()-margin, 0), 0).Time
}
