// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// reads decides whether this member may answer from its copy, and holds back results that are not committed yet.
// A read is linearizable if this member had a lease when it began, and if its result is shown only when
// all current copies have the changes that it has seen.
type reads struct {
	*core
	views  *views
	lead   *lead
	roster *roster
	probes *probes

	lease   atomic.Int64 // the view.Time until which the copy is current; 0 once it is given up
	relays  atomic.Bool  // a primary acts, and would run the commands of this member
	served  atomic.Bool  // it has had a lease or relayed since the start, and has not been removed
	waiting []read

	// awaitGroup says that one of those has seen a part of the open group, which no flush has sent. The end of the group
	// has to, since its writer may in turn wait for that reader, as a client does for the writer of a tier.
	awaitGroup atomic.Bool
}

// renew takes the lease from a step of the rules, whose view is in force.
func (rs *reads) renew(out view.Output, relays bool) {
	rs.lease.Store(int64(out.Lease))
	rs.relays.Store(relays)
	serves := relays || rs.Current()
	rs.served.Store((serves || rs.served.Load()) && !rs.View().HasRemoved(rs.self) && !out.Apart)
}

// Current reports whether this member has a lease.
func (rs *reads) Current() bool {
	until := view.Time(rs.lease.Load())
	if until == view.Never {
		return true
	}
	now, step := rs.views.clock.read()
	return now+max(step, 0) < until
}

// Relays reports whether a member without a lease can have the primary run its commands.
func (rs *reads) Relays() bool { return rs.relays.Load() && !rs.Current() }

// Interrupted reports whether this member has had a lease or relayed commands, and now waits for a lease.
func (rs *reads) Interrupted() bool { return rs.served.Load() && !rs.Current() }

// Uncommitted follows the read of a key. It returns 0 if the result may be shown, and else a ticket. Of several
// tickets the largest counts.
func (rs *reads) Uncommitted(key string) (ticket uint64) {
	if rs.lead.alone.Load() {
		return 0
	}
	return rs.log.Uncommitted(key)
}

// UncommittedAny is Uncommitted for a read of any keys.
func (rs *reads) UncommittedAny() (ticket uint64) {
	if rs.lead.alone.Load() {
		return 0
	}
	return rs.log.UncommittedAny()
}

// A read is a result that waits for the other copies.
type read struct {
	ticket uint64
	since  time.Time
	done   func(error)
}

var errUnconfirmed = fmt.Errorf("%w: the read has seen a write that the cluster has not confirmed", cache.ErrLoading)

// CommitRead calls done as Term.Commit does. After an error the result must not be shown.
func (rs *reads) CommitRead(ticket uint64, done func(error)) {
	var then callbacks
	rs.mu.Lock()
	defer rs.unlock(&then)
	r := read{ticket, time.Now(), done}
	ended := rs.end(r, &then)
	if ended {
		return
	}
	rs.waiting = append(rs.waiting, r)
	rs.probes.expect(rs.roster.primary)
	if index, _ := rs.log.IndexOf(ticket); index > rs.logEnd() {
		rs.awaitGroup.Store(true)
	}
}

// AwaitRead is CommitRead for a caller that can wait.
func (rs *reads) AwaitRead(ctx context.Context, ticket uint64) error {
	if ticket == 0 {
		return nil
	}
	result := make(chan error, 1)
	rs.CommitRead(ticket, func(err error) { result <- err })
	rs.lead.flushLog()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errUnconfirmed, context.Cause(ctx))
	}
}

func (rs *reads) end(r read, then *callbacks) (ended bool) {
	var err error
	switch index, valid := rs.log.IndexOf(r.ticket); {
	case valid && index <= rs.log.Committed():
	case rs.closed:
		err = cache.ErrClosed
	case !valid || rs.reviewed.Sub(r.since) > maxVacancy:
		err = errUnconfirmed
	default:
		return false
	}
	then.add(func() { r.done(err) })
	return true
}

func (rs *reads) advance(then *callbacks) {
	rs.waiting = slices.DeleteFunc(rs.waiting, func(r read) bool { return rs.end(r, then) })
}

// AwaitWrites returns when all current copies have the writes that have run on this member.
func (rs *reads) AwaitWrites(ctx context.Context) error {
	ticket := rs.UncommittedAny()
	switch {
	case ticket == 0 || !rs.leading.Load(): // a forwarded write returns only then
		return nil
	case ctx.Err() != nil: // as within a transaction
		return context.Cause(ctx)
	}
	return rs.AwaitRead(ctx, ticket)
}

// AwaitReplicas waits until so many Replicas have those writes, or ctx ends, and returns how many are known to.
func (rs *reads) AwaitReplicas(ctx context.Context, want int) int {
	if err := rs.AwaitWrites(ctx); err != nil {
		return 0
	}
	if rs.Replicas() < want {
		rs.awaitView(ctx, math.MaxInt64, func() bool { return rs.Replicas() >= want })
	}
	return rs.Replicas()
}

// A read needs no gate if the changes under way concern other keys. It calls LastWhole first, and UnchangedSince last.

// LastWhole returns a ticket of the last moment at which the regions had no part of a group.
func (rs *reads) LastWhole() (ticket uint64) { return rs.log.LastWhole() }

// UnchangedSince reports whether no change of a key has begun since then.
func (rs *reads) UnchangedSince(ticket uint64, key string) bool {
	return rs.log.UnchangedSince(ticket, key)
}
