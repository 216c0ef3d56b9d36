// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// A read is linearizable if this member had a lease when it began, and if its result is shown only when
// all current copies have the changes that it has seen.

// Current reports whether this member has a lease.
func (o *Order) Current() bool {
	until := view.Time(o.views.lease.Load())
	if until == view.Never {
		return true
	}
	now, step := o.views.clock.read()
	return now+max(step, 0) < until
}

// Relays reports whether a member without a lease can have the primary run its commands.
func (o *Order) Relays() bool { return o.views.relays.Load() && !o.Current() }

// Interrupted reports whether this member has had a lease or relayed commands, and now waits for a lease.
func (o *Order) Interrupted() bool { return o.views.served.Load() && !o.Current() }

// Follows reports whether only the primary's log may change this member's copy. Before its first view a member
// loads the regions from peers that have them in another mode.
func (o *Order) Follows() bool { return !o.Acts() && o.HasViews() }

// Changed returns a channel that is closed when Current, Relays or View may have changed.
func (o *Order) Changed() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.views.changed == nil {
		o.views.changed = make(chan struct{})
	}
	return o.views.changed
}

// Uncommitted follows the read of a key. It returns 0 if the result may be shown, and else a ticket. Of several
// tickets the largest counts.
func (o *Order) Uncommitted(key string) (ticket uint64) {
	if o.alone.Load() {
		return 0
	}
	return o.log.Uncommitted(key)
}

// UncommittedAny is Uncommitted for a read of any keys.
func (o *Order) UncommittedAny() (ticket uint64) {
	if o.alone.Load() {
		return 0
	}
	return o.log.UncommittedAny()
}

// A read is a result that waits for the other copies.
type read struct {
	ticket uint64
	since  time.Time
	done   func(error)
}

var errUnconfirmed = fmt.Errorf("%w: the read has seen a write that the cluster has not confirmed", cache.ErrLoading)

// CommitRead calls done as Term.Commit does. After an error the result must not be shown.
func (o *Order) CommitRead(ticket uint64, done func(error)) {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	r := read{ticket, time.Now(), done}
	ended := o.endRead(r, &then)
	if !ended {
		o.reads = append(o.reads, r)
	}
}

// AwaitRead is CommitRead for a caller that can wait.
func (o *Order) AwaitRead(ctx context.Context, ticket uint64) error {
	if ticket == 0 {
		return nil
	}
	result := make(chan error, 1)
	o.CommitRead(ticket, func(err error) { result <- err })
	o.flushLog()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errUnconfirmed, context.Cause(ctx))
	}
}

func (o *Order) endRead(r read, then *callbacks) (ended bool) {
	var err error
	switch index, valid := o.log.IndexOf(r.ticket); {
	case valid && index <= o.log.Committed():
	case o.closed:
		err = cache.ErrClosed
	case !valid || o.reviewed.Sub(r.since) > maxVacancy:
		err = errUnconfirmed
	default:
		return false
	}
	then.add(func() { r.done(err) })
	return true
}

func (o *Order) advanceReads(then *callbacks) {
	o.reads = slices.DeleteFunc(o.reads, func(r read) bool { return o.endRead(r, then) })
}

// A read needs no gate if the changes under way concern other keys. It calls LastWhole first, and UnchangedSince last.

// LastWhole returns a ticket of the last moment at which the regions had no part of a group.
func (o *Order) LastWhole() (ticket uint64) { return o.log.LastWhole() }

// UnchangedSince reports whether no change of a key has begun since then.
func (o *Order) UnchangedSince(ticket uint64, key string) bool {
	return o.log.UnchangedSince(ticket, key)
}

// noteWhole is called under the exclusive gate, between groups. The log of a follower may be ahead of its regions even then.
func (o *Order) noteWhole() {
	if o.group.term != nil {
		o.log.NoteWhole()
	}
}
