// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// core holds the state that all components of a Replicator share: the host, the log, the current
// role, and the lock. It never calls a component.
type core struct {
	config    Config
	host      Host
	wakeup    chan struct{}   // requests a reconcile pass
	runCtx    context.Context // the context of background tasks; canceled when Run returns
	cancelRun context.CancelFunc
	tasks     sync.WaitGroup

	commandLock cmdlock.Lock
	log         *replica.Log // nil before Open
	marker      fileMarker
	ledger      outcomeLedger
	watchdog    watchdog.Watchdog
	queue       jobQueue // the jobs of the executor
	// clock is the time source of the view state machine and of leases.
	clock monotonicClock

	view     atomic.Pointer[view.View] // the current view; never nil again once it is set
	loading  atomic.Bool               // this host is still loading its files
	removed  atomic.Bool               // the current view lists this host as removed
	leading  atomic.Bool               // this host is the primary of the view
	term     atomic.Pointer[Term]      // nil unless this host is the primary and accepts writes
	lastTerm atomic.Pointer[Term]      // the latest value of term that was not nil
	// dataDiscards counts how often this host has begun to discard its data, including its
	// uncommitted writes.
	dataDiscards atomic.Uint64
	// writers counts the writers between Executor.Enter and Executor.Leave. A handover of the
	// primary role waits until the count is 0.
	writers     atomic.Int64
	transferred atomic.Uint64
	minReplicas atomic.Int64
	unstorable  atomic.Bool // State.Unstorable of the primary, which may be this host

	// mu guards the fields below. It also guards the fields of the components, members and calls,
	// unless they say otherwise.
	mu       sync.Mutex
	closed   bool
	followed followState
	state    State // what this host announces; each component sets its own fields
	self     view.HostID
	changed  chan struct{} // closed by the next reconcile pass; may be nil
	role     roleWatch
	// reconciled is the time of the last reconcile pass. It is zero while passes are infrequent
	// because the host has no peers.
	reconciled time.Time
	resumed    time.Time // when this process last resumed after a pause
	diskStalls bool      // a write has been waiting for this host's disk for stalledDiskDelay
}

// wake requests a reconcile pass.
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

// update calls change under core.mu, and requests a reconcile pass.
func (c *core) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	c.wake()
}

// Changed returns a channel that is closed by the next reconcile pass, when the results of
// Reads.HasLease, Reads.Relays or View may have changed.
func (c *core) Changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

// A roleWatch wakes the callers of RoleChanged.
type roleWatch struct {
	last    roleState     // as of the last reconcile pass
	changed chan struct{} // may be nil
}

type roleState struct {
	view           *view.View
	active, leased bool
	second         int64
}

// note records the state at the end of a reconcile pass.
func (w *roleWatch) note(state roleState) {
	if state != w.last && w.changed != nil {
		close(w.changed)
		w.changed = nil
	}
	w.last = state
}

// RoleChanged returns a channel that is closed by the first reconcile pass after a change of View,
// IsActivePrimary or Reads.HasLease. It is for background work that need not run with every
// heartbeat. A lease can lapse and be renewed between two passes, so the channel is also closed once
// a second.
func (c *core) RoleChanged() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.role.changed == nil {
		c.role.changed = make(chan struct{})
	}
	return c.role.changed
}

// awaitView waits until the given condition is true, or until limit has passed. It checks the
// condition under core.mu, immediately and after each reconcile pass.
func (c *core) awaitView(ctx context.Context, limit time.Duration, condition func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		changed := c.Changed()
		c.mu.Lock()
		done := condition()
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

// View returns the current view, or nil before the first.
func (c *core) View() *view.View { return c.view.Load() }

// HasView reports whether this host has a view. Once true, it stays true.
func (c *core) HasView() bool { return c.View() != nil }

// Self returns the id of this host.
func (c *core) Self() view.HostID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.self
}

// isRemoved reports whether this host has been removed from the cluster or has diverged, and so will never have a
// primary again.
func (c *core) isRemoved() bool { return c.removed.Load() }

// IsWitness reports whether this host only votes, and holds no data.
func (c *core) IsWitness() bool { return c.host.Witness }

// IsActivePrimary reports whether this host is the active primary: it is the primary and accepts writes.
func (c *core) IsActivePrimary() bool { return c.term.Load() != nil }

// Follows reports whether only the primary's log may change the local data. It is false on the
// active primary. It is also false before the first view, when the host may still load keys from
// peers that run the regions in another mode, such as Mode=replicate.
func (c *core) Follows() bool { return !c.IsActivePrimary() && c.HasView() }

// reconnectGrace returns how long a member may take to reconnect after it has lost its link.
func (c *core) reconnectGrace() time.Duration { return c.config.Silence / 4 }

// maxGoodRoundTrip returns the longest round trip of a heartbeat on a healthy link. It includes the
// wait for the peer's next heartbeat, which carries the answer.
func (c *core) maxGoodRoundTrip() time.Duration {
	return c.host.AckTimeout + c.config.Silence/beatsPerSilence
}

// CommandLock returns the lock under which databases are read and written. It is held shared for a
// single change. It is held exclusively, around Executor.Begin and Executor.End, for changes that
// must be applied atomically.
func (c *core) CommandLock() *cmdlock.Lock { return &c.commandLock }

// Index returns the index of the last record of the log.
func (c *core) Index() uint64 { return c.log.Index() }

// logEnd returns the index of the last log record, not counting an atomic group that is still being
// written. A commit of the writes so far waits for this index.
func (c *core) logEnd() uint64 {
	p, _ := c.log.Position()
	return p.Index
}

// appendMark appends a mark, a control record that changes no key, to the log. It is encoded as a
// removal without a version.
func (c *core) appendMark(mark string) {
	change := cache.Change{Op: cache.Remove}
	change.Element.Value.Bytes = mark
	c.log.Append(&change, "")
}

// WriteBacklog writes the most recent log records, and is called after Run has returned. With these
// records, an absent host can resume without a full sync after this host has restarted.
func (c *core) WriteBacklog(to io.Writer, withRecords bool) error {
	return c.log.WriteBacklog(to, withRecords)
}

// Transferred returns a counter that increases while a full sync makes progress.
func (c *core) Transferred() uint64 { return c.transferred.Load() }

// LacksMemory reports whether this replica has too little memory for its data. The primary does not
// evict keys for that reason, so the replica must refuse writes from its own clients that would add
// data.
func (c *core) LacksMemory() bool { return c.host.LacksRoom != nil && c.host.LacksRoom() }

// CommonAhead returns how many milliseconds the cluster's shared clock is ahead of real time. It is
// used to convert times that clients on different hosts compare, such as stream IDs.
func (c *core) CommonAhead() int64 {
	if c.host.CommonAhead == nil {
		return 0
	}
	return c.host.CommonAhead()
}

// Replicas returns the number of in-sync replicas, not counting the primary.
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

// With min-replicas-to-write, a write is checked twice: before it runs, and again after its commit,
// because a replica may have been dropped while the commit was waiting.

// ErrNoReplicas rejects a write because there are too few in-sync replicas. The write has had no
// effect.
var ErrNoReplicas = fmt.Errorf("%w: fewer replicas are in sync than min-replicas-to-write requires", cache.ErrNoMajority)

var errReplicasLost = fmt.Errorf("%w: fewer replicas have the write than min-replicas-to-write requires", cache.ErrInDoubt)

// SetMinReplicas sets how many in-sync replicas are required for the writes that originate or run
// on this host.
func (c *core) SetMinReplicas(n int) { c.minReplicas.Store(int64(n)) }

// MinReplicas returns how many in-sync replicas a write requires.
func (c *core) MinReplicas() int { return int(c.minReplicas.Load()) }

// LacksReplicas reports whether writes must be rejected because there are too few in-sync replicas.
func (c *core) LacksReplicas() bool {
	least := c.MinReplicas()
	return least > 0 && c.Replicas() < least
}

// ConfirmReplicas checks the number of in-sync replicas again after a write has been committed. If
// it returns an error, the write must not be acknowledged.
func (c *core) ConfirmReplicas() error {
	if c.LacksReplicas() {
		return errReplicasLost
	}
	return nil
}
