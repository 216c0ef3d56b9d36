// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/replication"
	"lateral/internal/storage/remote"
)

// Config is what a Tier is made from. All fields are required.
type Config struct {
	Replicator *replication.Replicator
	Now        func() int64
	Clock      *cache.Clock
	// Observe makes all later versions follow a time.
	Observe func(time uint64)
	// Open opens a region that has keys in Valkey, and returns its Database, or nil if it has no tier.
	Open func(region string) *Database
	// MayWrite reports whether every copy keeps what Valkey lacks. A host does so once it has applied the setting.
	MayWrite func() bool
	// Room returns the memory for keys of the smallest host that holds them, or 0 if there is no limit.
	Room func() int64
	// ReportLoss returns nil when the cluster has stored that Valkey has lost keys.
	ReportLoss func(ctx context.Context, what string) error
}

// A Tier is one Valkey with the databases that it backs, as one host sees them. Its methods may be called concurrently.
type Tier struct {
	c          Config
	link       atomic.Pointer[link]
	writer     atomic.Pointer[writer]      // of the last term, or nil
	databases  atomic.Pointer[[]*Database] // a list never changes
	watermarks atomic.Pointer[watermarks]  // the latest of the log or the files; never nil
	repairDue  atomic.Bool                 // the primary has found a loss, and this copy has not been compared with Valkey since
}

// A link is the way to Valkey under one setting.
type link struct {
	*masters.Client
	owner    string // see Setting
	began    uint64
	since    int64
	replaced context.Context
	replace  context.CancelFunc
}

// NewTier returns a Tier without databases. Use and Run must follow.
func NewTier(c Config) *Tier {
	t := &Tier{c: c}
	t.databases.Store(new([]*Database))
	t.watermarks.Store(new(watermarks))
	return t
}

// Use puts a setting in force, with a client that runs. No write may run meanwhile.
func (t *Tier) Use(s Setting, client *masters.Client) {
	last := t.link.Load()
	if last != nil && last.Client == client && last.owner == s.Owner && last.since == s.Since {
		return
	}
	next := &link{Client: client, owner: s.Owner, since: s.Since, began: s.Began}
	t.c.Observe(s.Began)
	next.replaced, next.replace = context.WithCancel(context.Background())
	if last != nil && last.owner != s.Owner && last.owner != "" {
		t.repairDue.Store(s.Stage == On)
		for _, d := range *t.databases.Load() {
			d.floors.forget(d.table.TierPosition())
		}
	}
	t.link.Store(next)
	if last != nil {
		last.replace()
	}
}

// Client returns the one in use.
func (t *Tier) Client() *masters.Client { return t.link.Load().Client }

// Run writes Valkey in each term of this host, until ctx ends.
func (t *Tier) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { t.followOldPrimary(ctx) })
	loops.Go(func() { t.repairAsReplica(ctx) })
	for ctx.Err() == nil {
		reconciled := t.c.Replicator.Changed()
		if term := CurrentTerm(t.c.Replicator); term != nil {
			t.write(ctx, term)
		} else {
			sleep.Until(ctx, reconciled, time.Second)
		}
	}
	t.link.Load().replace()
}

// current returns the writer of the present term, or nil.
func (t *Tier) current() *writer {
	w := t.writer.Load()
	if w == nil || !w.term.IsActive() || w.link != t.link.Load() {
		return nil
	}
	return w
}

// poll is the pause of waits that are rare, or not on the path of a client.
const poll = 2 * time.Millisecond

// awaitWriter returns the writer once it knows all unwritten keys of a database. It returns nil on a follower.
func (d *Database) awaitWriter(ctx context.Context) (*writer, error) {
	for began := time.Now(); d.replicator.IsActivePrimary(); sleep.For(ctx, poll) {
		if w := d.tier.current(); w != nil && d.scanned.Load() == w.pass.Load() {
			return w, nil
		}
		l := d.tier.link.Load()
		if ctx.Err() != nil || l.replaced.Err() != nil || time.Since(began) > l.Timeout {
			return nil, remote.ErrDown
		}
	}
	return nil, nil
}

// CurrentTerm returns the one in which this host is the primary, or nil.
func CurrentTerm(o *replication.Replicator) *replication.Term {
	term := o.Executor.Enter()
	if term != nil {
		o.Executor.Leave()
	}
	return term
}

var errDeposed = errors.New("this host is no longer the primary")

// inGroup calls f while no client runs.
func (t *Tier) inGroup(term *replication.Term, f func() error) error {
	o := t.c.Replicator
	o.CommandLock().Lock()
	defer o.CommandLock().Unlock()
	o.Executor.Begin()
	defer o.Executor.End()
	if o.Executor.Term() != term {
		return errDeposed
	}
	return f()
}
