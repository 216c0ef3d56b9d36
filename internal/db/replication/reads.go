// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/view"
)

// Reads decides whether this member may answer from its copy, and holds back results that are not committed yet.
// A read is linearizable if this member had a lease when it began, and if its result is shown only when
// all current copies have the changes that it has seen.
type Reads struct {
	core       *core
	memberList *MemberList
	probes     *probes

	lease   atomic.Int64 // the view.Time until which the copy is current; 0 once it is given up
	relays  atomic.Bool  // a primary acts, and would run the commands of this member
	served  atomic.Bool  // it has had a lease or relayed since the start, and has not been removed
	alone   atomic.Bool  // it leads, and has no followers, light hosts or files
	waiting []pendingRead

	// awaitGroup says that one of those has seen a part of the open group, which no flush has sent. The end of the group
	// has to, since its writer may in turn wait for that reader, as a client does for the writer of a tier.
	awaitGroup atomic.Bool
}

// renew takes the lease from a step of the rules, whose view is in force.
func (rs *Reads) renew(out view.Output, relays bool) {
	rs.lease.Store(int64(out.Lease))
	rs.relays.Store(relays)
	serves := relays || rs.Current()
	rs.served.Store((serves || rs.served.Load()) && !rs.core.View().HasRemoved(rs.core.self) && !out.Apart)
}

// Current reports whether this member has a lease.
func (rs *Reads) Current() bool {
	until := view.Time(rs.lease.Load())
	if until == view.Never {
		return true
	}
	now, step := rs.core.clock.read()
	return now+max(step, 0) < until
}

// Relays reports whether a member without a lease can have the primary run its commands.
func (rs *Reads) Relays() bool { return rs.relays.Load() && !rs.Current() }

// Interrupted reports whether this member has had a lease or relayed commands, and now waits for a lease.
func (rs *Reads) Interrupted() bool { return rs.served.Load() && !rs.Current() }

// Uncommitted follows the read of a key. It returns 0 if the result may be shown, and else a ticket. Of several
// tickets the largest counts.
func (rs *Reads) Uncommitted(key string) (ticket uint64) {
	if rs.alone.Load() {
		return 0
	}
	return rs.core.log.Uncommitted(key)
}

// UncommittedAny is Uncommitted for a read of any keys.
func (rs *Reads) UncommittedAny() (ticket uint64) {
	if rs.alone.Load() {
		return 0
	}
	return rs.core.log.UncommittedAny()
}

// A pendingRead is a result that waits for the other copies.
type pendingRead struct {
	ticket uint64
	since  time.Time
	done   func(error)
}

var errUnconfirmed = fmt.Errorf("%w: the read has seen a write that the cluster has not confirmed", cache.ErrLoading)

// CommitRead calls done as Term.Commit does. After an error the result must not be shown.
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

func (rs *Reads) tryFinish(r pendingRead, then *callbacks) (ended bool) {
	var err error
	switch index, valid := rs.core.log.IndexOf(r.ticket); {
	case valid && index <= rs.core.log.Committed():
	case rs.core.closed:
		err = cache.ErrClosed
	case !valid || rs.core.reconciled.Sub(r.since) > maxNoPrimaryWait:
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

// A read needs no gate if the changes under way concern other keys. It calls LastWhole first, and UnchangedSince last.

// LastWhole returns a ticket of the last moment at which the regions had no part of a group.
func (rs *Reads) LastWhole() (ticket uint64) { return rs.core.log.LastWhole() }

// UnchangedSince reports whether no change of a key has begun since then.
func (rs *Reads) UnchangedSince(ticket uint64, key string) bool {
	return rs.core.log.UnchangedSince(ticket, key)
}
