// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
)

// Reads decides whether this host may answer reads from its own memory, and holds back results that
// are not committed yet.
//
// A local read is linearizable under two conditions. The host must hold a lease when the read
// begins, so that it has every acknowledged write. And the result must not be returned until all
// in-sync hosts have the changes that the read saw, so that a failover cannot take them back.
type Reads struct {
	core       *core
	memberList *MemberList
	probes     *probes

	lease atomic.Int64 // the view.Time at which the lease expires; 0 once this host has released it
	// leasedAt is the last view.Time at which a step left this host with a lease, or 0.
	leasedAt atomic.Int64
	relays   atomic.Bool // a primary is active, and would run this host's commands
	// served is true if this host has had a lease or relayed commands since it started, and has not
	// been removed.
	served  atomic.Bool
	alone   atomic.Bool // this host is the primary, and has no replicas, light hosts or files
	waiting []pendingRead

	// awaitGroup is set if a waiting read has seen part of the atomic group that is still being
	// written. The log must then be flushed as soon as the group ends, because the group's writer
	// may go on to wait for that reader, and neither would proceed. For example, the reader may be
	// the goroutine that writes to a tier.
	awaitGroup atomic.Bool
}

// renew stores the lease that a step of the view state machine has computed. The step's view must
// already be the current view.
func (rs *Reads) renew(out view.Output, relays bool) {
	rs.lease.Store(int64(out.Lease))
	rs.relays.Store(relays)
	if now := rs.core.clock.last; now < out.Lease {
		rs.leasedAt.Store(int64(now))
	}
	serves := relays || rs.HasLease()
	rs.served.Store((serves || rs.served.Load()) && !rs.core.isRemoved() && !out.Apart)
}

// HasLease reports whether this host has a lease, and so may answer reads from its own memory.
func (rs *Reads) HasLease() bool {
	until := view.Time(rs.lease.Load())
	if until == view.Never {
		return true
	}
	// A forward jump of the wall clock may mean that the machine was suspended, so it counts
	// against the lease.
	now, step := rs.core.clock.read()
	return now+max(step, 0) < until
}

// Relays reports whether this host has no lease, but can have the primary run its commands.
func (rs *Reads) Relays() bool { return rs.relays.Load() && !rs.HasLease() }

// Interrupted reports whether this host has served clients before, with a lease or by relaying, and
// has no lease now.
func (rs *Reads) Interrupted() bool { return rs.served.Load() && !rs.HasLease() }

// Uncommitted must be called after reading a key. It returns 0 if the result may be returned to the
// client. Otherwise it returns a ticket to pass to CommitRead. After reading several keys, use the
// largest ticket.
func (rs *Reads) Uncommitted(key string) (ticket uint64) {
	if rs.alone.Load() {
		return 0
	}
	return rs.core.log.Uncommitted(key)
}

// UncommittedAny must be called after a read that may depend on any key. It returns 0 if all
// changes are committed, and otherwise a ticket to pass to CommitRead.
func (rs *Reads) UncommittedAny() (ticket uint64) {
	if rs.alone.Load() {
		return 0
	}
	return rs.core.log.UncommittedAny()
}

// A pendingRead is a read whose result is held back until the changes that it saw are committed.
type pendingRead struct {
	ticket uint64
	since  time.Time
	done   func(error)
}

var errUnconfirmed = fmt.Errorf("%w: the read has seen a write that the cluster has not confirmed", cache.ErrLoading)

// ErrReadUndone fails a read because this host has discarded the changes that the read has seen. The
// primary can answer the read instead.
var ErrReadUndone = fmt.Errorf("%w: the read has seen a write that a failover may have undone", cache.ErrLoading)

// CommitRead calls done when the changes that a read has seen are committed. ticket comes from
// Uncommitted or UncommittedAny. done may be called on any goroutine, and must not block. If it
// gets an error, the result of the read must not be returned to the client.
func (rs *Reads) CommitRead(ticket uint64, done func(error)) {
	var then callbacks
	rs.core.mu.Lock()
	defer rs.core.unlock(&then)
	r := pendingRead{ticket, time.Now(), done}
	ended := rs.tryFinish(r, &then)
	if ended {
		return
	}
	rs.waiting = append(rs.waiting, r)
	rs.probes.expect(rs.memberList.primary)
	if index, _ := rs.core.log.IndexOf(ticket); index > rs.core.logEnd() {
		rs.awaitGroup.Store(true)
	}
}

// tryFinish schedules the callback of a read if it is committed, or has failed or timed out. It
// reports whether it did so.
func (rs *Reads) tryFinish(r pendingRead, then *callbacks) (ended bool) {
	var err error
	switch index, valid := rs.core.log.IndexOf(r.ticket); {
	case valid && index <= rs.core.log.Committed():
	case rs.core.closed:
		err = cache.ErrClosed
	case !valid:
		err = ErrReadUndone
	case rs.core.reconciled.Sub(r.since) > maxNoPrimaryWait:
		err = errUnconfirmed
	default:
		return false
	}
	then.add(func() { r.done(err) })
	return true
}

func (rs *Reads) advance(then *callbacks) {
	rs.waiting = slices.DeleteFunc(rs.waiting, func(r pendingRead) bool { return rs.tryFinish(r, then) })
}

// A read needs no command lock if the changes in progress affect only other keys. To check that, it
// calls LastGroupBoundary before reading, and UnchangedSince afterwards.

// LastGroupBoundary returns a ticket that identifies the last point in the log at which no atomic
// group was partly applied. Pass it to UnchangedSince after the read.
func (rs *Reads) LastGroupBoundary() (ticket uint64) { return rs.core.log.LastGroupBoundary() }

// UnchangedSince reports whether no change to a key has begun since the point in the log that
// LastGroupBoundary returned.
func (rs *Reads) UnchangedSince(ticket uint64, key string) bool {
	return rs.core.log.UnchangedSince(ticket, key)
}
