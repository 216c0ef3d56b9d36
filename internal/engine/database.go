// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// This file runs the database commands of Go programs and of the HTTP API. A write goes to the primary.
// While this host is an in-sync replica, a read uses local memory, and waits for the commit of any
// uncommitted write that it has seen. Otherwise the read goes to the primary too.

// writeAtPrimary runs a write on the primary, which may be this host, and returns when it is committed.
func (r *Region) writeAtPrimary(ctx context.Context, c cache.Command) (rep cache.Reply, err error) {
	if err := r.admit(ctx, &c); err != nil {
		return rep, err
	}
	// Every value of a database is replicated, whatever its attributes say.
	if c.Attr != nil && !c.Attr.Lateral {
		c.Attr = new(*c.Attr)
		c.Attr.Lateral = true
	}
	began := r.Process.Now()
	rep, err = r.Local.Write(ctx, r.Local.Commands, &c)
	if err != nil {
		return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(r.Name()), err)
	}
	return rep, r.Await(ctx, c.Op, c.Acks, began)
}

// admit waits until the region is loaded or commands can be relayed, and then returns an error if
// this node must refuse the write.
func (r *Region) admit(ctx context.Context, c *cache.Command) error {
	if r.Process.Closed.Load() {
		return cache.ErrClosed
	}
	if err := r.AwaitLoaded(replication.WithRelay(ctx)); err != nil {
		return err
	}
	if err := r.Validate(*c); err != nil {
		return err
	}
	if !store.Stores(c.Op) {
		return nil
	}
	if err := r.checkCapacity(c, true); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(r.Name()), err)
	}
	return nil
}

// A primaryRegion is a Region as the primary runs commands on it.
type primaryRegion struct{ *Region }

func (r primaryRegion) Prepare(request *replication.Request, c *cache.Command) (postponed bool, err error) {
	if !r.HasTiers() {
		return false, nil
	}
	return r.Local.Prepare(request, c)
}

func (r primaryRegion) DoHere(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Get {
		if err := r.Local.CheckPinned(c.Key); err != nil {
			return cache.Reply{}, err
		}
	}
	if store.Stores(c.Op) {
		if err := cmp.Or(r.CheckMemory(), r.checkExactBounds(&c)); err != nil {
			return cache.Reply{}, err
		}
	}
	if store.Writes(c.Op) {
		r.Local.ReportFirstChange()
	}
	return r.executeHere(ctx, &c, false)
}

func (r primaryRegion) Read(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return r.Execute(ctx, c, c.Origin == cache.Application)
}

func (r primaryRegion) IsRelaxed() bool { return r.Local.DB.IsRelaxed() }

func (r primaryRegion) Delay() func() {
	b := r.Local.Backing()
	if b == nil {
		return nil
	}
	began := r.Process.Now()
	return func() { b.Await(r.Process.Life, began) }
}

// maxRereads bounds how often a read is repeated because a write that it saw was not committed.
const maxRereads = 3

// readCommitted runs a read command so that its result contains only committed writes.
func (r *Region) readCommitted(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if c.Origin != cache.Application { // other origins, such as LocalOnly, ask for this node's own data
		return r.readHere(ctx, c, await)
	}
	for range maxRereads {
		if await && !r.LoadedNow() && !r.Process.Closed.Load() {
			if err := r.AwaitLoaded(replication.WithRelay(ctx)); err != nil {
				return cache.Reply{}, err
			}
			// awaitLoaded also returns when the region is not loaded, but commands can be relayed
			// to the primary.
			if !r.loadedFor(ctx) {
				return commands.Forward(ctx, r.Replicator, r.Name(), &c)
			}
		}
		rep, err = r.readHere(ctx, c, false)
		// If the read may have seen an uncommitted write, wait for the commit. If that fails, read
		// again.
		ticket := r.ticketOf(&c)
		if err != nil || ticket == 0 {
			return rep, err
		}
		err = r.Replicator.AwaitRead(ctx, ticket)
		if err == nil {
			return rep, nil
		}
	}
	return cache.Reply{}, fmt.Errorf("%w: %w", r.loadingError(), cmp.Or(context.Cause(ctx), errors.New("a write of the key has not been committed")))
}

// readHere runs a command on this node's data. It does not see a partly applied transaction, or a
// partly applied atomic group of changes from the log.
func (r *Region) readHere(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	r.Replicator.Executor.AwaitGroupBoundary()
	// ReadIsolated may take the command lock. Do not use it for a command that may wait for the region
	// to load, which must not happen under that lock.
	if await {
		return r.executeHere(ctx, &c, await)
	}
	key := c.Key
	if c.Op != cache.Get && c.Op != cache.Touch {
		key = ""
	}
	r.Local.ReadIsolated(key, func() { rep, err = r.executeHere(ctx, new(c), false) })
	return rep, err
}

// ticketOf checks whether a read may have seen an uncommitted write. If so, it returns the value to
// pass to AwaitRead in order to wait for the commit. Otherwise it returns 0.
func (r *Region) ticketOf(read *cache.Command) uint64 {
	if read.Op == cache.Get || read.Op == cache.Touch {
		return r.Replicator.Reads.Uncommitted(read.Key)
	}
	return r.Replicator.Reads.UncommittedAny()
}

// loadCommitted returns a key's value, and loads it from its source after a miss. It waits at most
// LoadTimeout for the region, even during a failover, because asking the source is better than a
// long wait.
func (r *Region) loadCommitted(ctx context.Context, key string, from loads.Source) (cache.Element, error) {
	brief, cancel := context.WithTimeoutCause(ctx, LoadTimeout, cache.ErrLoading)
	defer cancel()
	rep, err := r.readCommitted(brief, cache.Command{Op: cache.Get, Key: key}, true)
	switch {
	case rep.Found:
		return rep.Element, err
	case r.Process.Closed.Load():
		return cache.Element{}, cache.ErrClosed
	case errors.Is(err, cache.ErrLoading) || !r.LoadedNow():
		return loadUncached(ctx, key, from, errors.Join(cache.ErrLoading, err))
	}
	e, err := r.loadHere(ctx, key, from)
	// loadHere may have found a write that arrived in the meantime, and is not committed yet.
	if ticket := r.Replicator.Reads.Uncommitted(key); err == nil && ticket != 0 {
		err = r.Replicator.AwaitRead(ctx, ticket)
	}
	return e, err
}

// CheckAtomic returns an error unless conditional writes are atomic across the cluster, which locks
// require. In a cache region, each node decides on its own writes.
func (r *Region) CheckAtomic() error {
	if r.Replicator != nil {
		return nil
	}
	return fmt.Errorf("%w: region %s needs Mode=ordered or Mode=exact", errors.ErrUnsupported, r.Name())
}

// lockPollInterval is how often a caller that waits for a lock checks the key in this node's
// memory.
const lockPollInterval = 5 * time.Millisecond

// Changes returns a channel that signals whenever the key is found to be absent, which for a lock
// means that it is free. It polls instead of hooking into writes, so that writes are not slowed
// down. The caller must call stop.
func (r *Region) Changes(key string) (changed <-chan struct{}, stop func(), err error) {
	if err := r.CheckAtomic(); err != nil {
		return nil, nil, err
	}
	free := make(chan struct{})
	ctx, stop := context.WithCancel(r.Process.Life)
	go func() {
		for ctx.Err() == nil {
			sleep.For(ctx, lockPollInterval)
			if _, held := r.Peek(r.Process.Now(), key); held {
				continue
			}
			select {
			case free <- struct{}{}:
			case <-ctx.Done():
			}
		}
	}()
	return free, stop, nil
}

func (r *Region) readAtPrimary(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if r.Process.Closed.Load() {
		return cache.Reply{}, cache.ErrClosed
	}
	if err := r.AwaitLoaded(replication.WithRelay(ctx)); err != nil {
		return cache.Reply{}, err
	}
	return commands.Forward(ctx, r.Replicator, r.Name(), &c)
}
