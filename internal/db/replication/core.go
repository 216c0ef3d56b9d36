// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// core is what all parts of an Order share: the host, its copy of the log, its role, and the lock. It calls no part.
type core struct {
	config    Config
	host      Host
	wakeup    chan struct{}   // a review is due
	runCtx    context.Context // of tasks; it ends with Run
	cancelRun context.CancelFunc
	tasks     sync.WaitGroup

	commandLock cmdlock.Lock
	log         *replica.Log // nil before Open
	marker      fileMarker
	ledger      outcomeLedger
	watchdog    watchdog.Watchdog
	queue       jobQueue // the jobs of the executor
	clock       monotonicClock

	view         atomic.Pointer[view.View] // the one in force; never nil again once it is set
	loading      atomic.Bool               // see Loading
	removed      atomic.Bool               // the view has removed this host
	leading      atomic.Bool               // this member is the primary of the view
	term         atomic.Pointer[Term]      // nil unless this member leads and runs writes
	dataDiscards atomic.Uint64             // how often the copy has been given up, with the writes under way
	writers      atomic.Int64              // between Enter and Leave; the role does not move before it is 0
	transferred  atomic.Uint64
	minReplicas  atomic.Int64

	mu         sync.Mutex // guards the fields below, and those of the parts, members and calls unless they say otherwise
	closed     bool
	followed   followState
	state      State // what this member announces; each part sets the fields that concern it
	self       view.HostID
	changed    chan struct{} // closed at the next review; may be nil
	reconciled time.Time     // zero while reviews are not periodic
	resumed    time.Time     // the end of the last pause of this process
}

func (c *core) wake() { sleep.Wake(c.wakeup) }

// callbacks are collected under core.mu, and called after it is released.
type callbacks []func()

func (c *callbacks) add(f func()) { *c = append(*c, f) }

// unlock releases core.mu, and then calls the callbacks that were collected under it.
func (c *core) unlock(then *callbacks) {
	c.mu.Unlock()
	for _, f := range *then {
		f()
	}
}

// update makes a change under core.mu, and has a review follow.
func (c *core) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.wake()
}

// Changed returns a channel that is closed when Current, Relays or View may have changed.
func (c *core) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

// awaitView returns when a condition holds, which is tested under core.mu after each review.
func (c *core) awaitView(ctx context.Context, limit time.Duration, holds func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed := c.Changed()
		c.mu.Lock()
		done := holds()
		c.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-changed:
		case <-c.runCtx.Done():
			return cache.ErrClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// View returns the view in force, or nil.
func (c *core) View() *view.View { return c.view.Load() }

// HasViews reports whether this member has a view. It keeps one from then on.
func (c *core) HasViews() bool { return c.View() != nil }

// Self returns the id of this host.
func (c *core) Self() view.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.self
}

// isRemoved reports whether this member will never have a primary again.
func (c *core) isRemoved() bool { return c.removed.Load() }

// IsWitness reports whether this member only votes.
func (c *core) IsWitness() bool { return c.host.Witness }

// Acts reports whether this member is the primary.
func (c *core) Acts() bool { return c.term.Load() != nil }

// Follows reports whether only the primary's log may change this member's copy. Before its first view a member
// loads the regions from peers that have them in another mode.
func (c *core) Follows() bool { return !c.Acts() && c.HasViews() }

// reconnectGrace is how long a member without a link may take to come back.
func (c *core) reconnectGrace() time.Duration { return c.config.Silence / 4 }

// maxGoodRoundTrip is the longest round trip of a heartbeat over a good link. It includes the wait for the next.
func (c *core) maxGoodRoundTrip() time.Duration {
	return c.host.AckTimeout + c.config.Silence/beatsPerSilence
}

// CommandLock returns the lock under which ordered regions are read and written: shared for one change, and
// exclusively, between Begin and End, for several that belong together.
func (c *core) CommandLock() *cmdlock.Lock { return &c.commandLock }

// Index returns the index of the last record of the log.
func (c *core) Index() uint64 { return c.log.Index() }

// logEnd returns the position that the writes so far wait for.
func (c *core) logEnd() uint64 {
	p, _ := c.log.Position()
	return p.Index
}

// appendMark appends a mark: a removal without a version, which changes no region.
func (c *core) appendMark(mark string) {
	change := cache.Change{Op: cache.Remove}
	change.Element.Value.Bytes = mark
	c.log.Append(&change, "")
}

// WriteBacklog follows Run. It writes the end of the log, by which a host that is absent can resume after the
// restart of this one.
func (c *core) WriteBacklog(to io.Writer) error { return c.log.WriteBacklog(to) }

// Transferred returns a number that changes while a refill gets on.
func (c *core) Transferred() uint64 { return c.transferred.Load() }

// LacksRoom reports whether this follower's memory is too small for its copy. The primary does not evict for
// that, so the follower's own clients may add nothing.
func (c *core) LacksRoom() bool { return c.host.LacksRoom != nil && c.host.LacksRoom() }

// CommonAhead returns by how many ms the shared clock is ahead of the time of day that all hosts use alike.
func (c *core) CommonAhead() int64 {
	if c.host.CommonAhead == nil {
		return 0
	}
	return c.host.CommonAhead()
}

// Replicas returns the number of current copies beside the primary.
func (c *core) Replicas() (n int) {
	v := c.View()
	if v == nil {
		return 0
	}
	for i := range v.Hosts {
		n += int(bit(v.Hosts[i].Current))
	}
	return n - 1
}

// With a minimum of replicas a write is checked twice: before it runs, and after its commit, which may have gone
// on without a copy.

// ErrNoReplicas refuses a write, which has had no effect.
var ErrNoReplicas = fmt.Errorf("%w: fewer hosts are current than min-replicas-to-write demands", cache.ErrNoMajority)

var errReplicasLost = fmt.Errorf("%w: fewer hosts have it than min-replicas-to-write demands", cache.ErrInDoubt)

// SetMinReplicas sets the least number of Replicas for the writes that begin or run on this member.
func (c *core) SetMinReplicas(n int) { c.minReplicas.Store(int64(n)) }

// MinReplicas returns the least number of Replicas that a write needs.
func (c *core) MinReplicas() int { return int(c.minReplicas.Load()) }

// LacksReplicas reports whether a write is to be refused.
func (c *core) LacksReplicas() bool {
	least := c.MinReplicas()
	return least > 0 && c.Replicas() < least
}

// ConfirmReplicas follows the commit of a write. After an error it must not be answered.
func (c *core) ConfirmReplicas() error {
	if c.LacksReplicas() {
		return errReplicasLost
	}
	return nil
}
