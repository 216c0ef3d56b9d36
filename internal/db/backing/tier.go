// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/replication"
	"lateral/internal/storage/remote/masters"
)

// Config holds the dependencies of a Tier. All fields are required.
type Config struct {
	Replicator *replication.Replicator
	Now        func() int64
	Clock      *cache.Clock
	// Observe advances the clock, so that all later versions are newer than the given time.
	Observe func(time uint64)
	// Open opens a region that has keys in Valkey, and returns its Database, or nil if it has no tier.
	Open func(region string) *Database
	// MayWrite reports whether the primary may start writing to Valkey. That requires every host to
	// have applied the tier's setting, so that no host evicts a key that Valkey does not have yet.
	MayWrite func() bool
	// Room returns the bytes available for keys on the smallest host that holds them, or 0 if there
	// is no limit.
	Room func() int64
	// ReportLoss records in the cluster that Valkey has lost keys. It returns nil once the report
	// is stored.
	ReportLoss func(ctx context.Context, what string) error
}

// A Tier is one host's handle on a Valkey deployment and the databases that it backs. Its methods
// may be called concurrently.
type Tier struct {
	c         Config
	link      atomic.Pointer[link]
	writer    atomic.Pointer[writer]      // sends changes to Valkey while this host is the primary; otherwise nil
	databases atomic.Pointer[[]*Database] // copied on write
	// how far each Valkey master had come at the latest checkpoint in the log or the files; never
	// nil
	watermarks atomic.Pointer[watermarks]
	// repairDue is set when Valkey has lost keys, until this host starts to compare its memory with
	// Valkey.
	repairDue atomic.Bool
}

// A link is a Valkey client, together with the parts of the Setting that identify the tier's data.
// Tier.Use installs a new link when the client or the data changes.
type link struct {
	*masters.Client
	// owner is the random ID of the tier's data; see Setting.Owner.
	owner string
	// began is the version time at which the tier was turned on. Earlier flushes do not apply to
	// it.
	began uint64
	// since is when the tier's keys were last deleted by "lateral tier on", in Unix ms, or 0. Older
	// values are ignored.
	since int64
	// replaced is a context that is canceled when this link goes out of use.
	replaced context.Context
	replace  context.CancelFunc
}

// NewTier returns a Tier without databases. The caller must then call Use and Run.
func NewTier(c Config) *Tier {
	t := &Tier{c: c}
	t.databases.Store(new([]*Database))
	t.watermarks.Store(new(watermarks))
	return t
}

// Use applies a setting. The client must already be running, and no write may run concurrently.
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
	client.SetDataCheck(func(ctx context.Context, layout *masters.Layout) bool {
		return next.hasWatermarks(ctx, layout, &t.watermarks)
	})
	next.followEpochs(t.watermarks.Load())
	t.link.Store(next)
	if last != nil {
		last.replace()
	}
}

// Client returns the Valkey client in use.
func (t *Tier) Client() *masters.Client { return t.link.Load().Client }

// Run writes to Valkey whenever this host is the primary, and repairs losses while it is a replica,
// until ctx ends.
func (t *Tier) Run(ctx context.Context) {
	var loops sync.WaitGroup
	defer loops.Wait()
	loops.Go(func() { t.repairAsReplica(ctx) })
	for ctx.Err() == nil {
		reconciled := t.c.Replicator.Changed()
		if term := CurrentTerm(t.c.Replicator); term != nil {
			t.runWriter(ctx, term)
		} else {
			sleep.Until(ctx, reconciled, time.Second)
		}
	}
	t.link.Load().replace()
}

// currentWriter returns the writer, which sends changes to Valkey. It returns nil if this host is
// not the primary, or if no writer has started yet for the current term and setting.
func (t *Tier) currentWriter() *writer {
	w := t.writer.Load()
	if w == nil || !w.term.IsActive() || w.link != t.link.Load() {
		return nil
	}
	return w
}

// poll is the polling interval for waits that are rare, or that do not delay a client.
const poll = 2 * time.Millisecond

// awaitWriter returns the writer once it has scanned the database for all keys that Valkey does not
// have yet. It returns nil on a replica.
func (d *Database) awaitWriter(ctx context.Context) (*writer, error) {
	for began := time.Now(); d.replicator.IsActivePrimary(); sleep.For(ctx, poll) {
		if w := d.tier.currentWriter(); w != nil && d.scanned.Load() == w.pass.Load() {
			return w, nil
		}
		l := d.tier.link.Load()
		if ctx.Err() != nil || l.replaced.Err() != nil || time.Since(began) > l.Timeout {
			return nil, masters.ErrDown
		}
	}
	return nil, nil
}

// CurrentTerm returns the term in which this host is the primary, or nil if it is not the primary.
func CurrentTerm(o *replication.Replicator) *replication.Term {
	term := o.Executor.Enter()
	if term != nil {
		o.Executor.Leave()
	}
	return term
}

var errDeposed = errors.New("this host is no longer the primary")

// runExclusive calls f under the exclusive command lock, as one group of log entries. It returns
// errDeposed if the term has ended.
func (t *Tier) runExclusive(term *replication.Term, f func() error) error {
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
