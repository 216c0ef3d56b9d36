// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/db/tieradmin"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/fetch"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// An orderedEngine is the engine of a region with Mode=ordered: a database (database.go) that runs its writes
// on the primary (package replication). Reads are those of its memoryEngine.
type orderedEngine struct{ *memoryEngine }

// Replicator returns the order of the node's ordered regions, or nil if it can have none.
func (n *Node) Replicator() *replication.Replicator {
	if e := n.orderedEndpoint(); e != nil {
		return e.replicator
	}
	return nil
}

func (n *Node) orderedEndpoint() *endpoint {
	i := slices.IndexFunc(n.endpoints, func(e *endpoint) bool { return e.replicator != nil })
	if i < 0 {
		return nil
	}
	return n.endpoints[i]
}

// isOrdered reports whether the endpoint has an ordered region, or may create one.
func (e *endpoint) isOrdered() bool { return len(e.orderedConfigs()) > 0 }

// orderedLog is the auxiliary by which the writes of a mirror reach the log.
type orderedLog struct {
	*fetch.Fetcher
	log     databaseLog
	records *changelog.Log
}

// Reserve prepares the log for a large change.
func (l orderedLog) Reserve(bytes int) { l.records.Reserve(bytes) }

// Note appends a change.
func (l orderedLog) Note(c cache.Change) { l.log.Append(&c, "") }

func (x orderedEngine) Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	m := x.memoryEngine
	if replication.Entered(ctx) {
		return m.Execute(ctx, c, await)
	}
	if !store.Writes(c.Op) || c.Origin != cache.Application {
		return x.read(ctx, c, await)
	}
	if err := x.admit(ctx, &c); err != nil {
		return cache.Reply{}, err
	}
	began := m.n.local.Now()
	rep, err := m.localDB.Write(ctx, requestTarget{m}, &c)
	if err != nil {
		return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Region.Name()), err)
	}
	return rep, m.Await(ctx, c.Op, c.Acks, began)
}

// admit returns why this node refuses a write, once the region is loaded.
func (x orderedEngine) admit(ctx context.Context, c *cache.Command) error {
	if x.n.local.Closed.Load() {
		return cache.ErrClosed
	}
	if err := x.n.awaitLoaded(replication.WithRelay(ctx), x, x.replicator); err != nil {
		return err
	}
	if err := x.Validate(*c); err != nil {
		return err
	}
	if !store.Stores(c.Op) {
		return nil
	}
	if err := x.checkCapacity(c, true); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(x.Region.Name()), err)
	}
	return nil
}

func (x orderedEngine) Validate(c cache.Command) error {
	if x.n.local.Stopping.Load() && !x.n.local.Closed.Load() && store.Writes(c.Op) {
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(x.Region.Name()))
	}
	if c.Op == cache.Take {
		c.Op = cache.Put // it takes one key, never a prefix
	}
	return x.memoryEngine.Validate(c)
}

// PutText declines, as a write waits for other nodes.
func (x orderedEngine) PutText(key, value string) bool { return false }

func (x orderedEngine) Invalidate(ctx context.Context, removal cache.Command) error {
	_, err := x.Execute(ctx, removal, true)
	return err
}

func (x orderedEngine) CheckAtomic() error { return nil }

// lockPollInterval is how often a caller that waits for a lock looks at this node's copy.
const lockPollInterval = 5 * time.Millisecond

// Changes polls whether the key is free, which costs the writes of other keys nothing.
func (x orderedEngine) Changes(key string) (changed <-chan struct{}, stop func(), err error) {
	free := make(chan struct{})
	ctx, stop := context.WithCancel(x.n.local.Life)
	go func() {
		for ctx.Err() == nil {
			sleep.For(ctx, lockPollInterval)
			if _, held := x.Region.Peek(x.n.local.Now(), key); held {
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

// Unwritable leaves an obstacle to the condition that reports it once for all regions.
func (x orderedEngine) Unwritable() string {
	st := x.replicator.Status()
	if st.Obstacle != "" || x.n.orderedEndpoint().hosts.IsUnadmitted() {
		return ""
	}
	return st.Problem
}

// replicationStatus is nil until the node has an ordered region.
func (n *Node) replicationStatus() *cache.OrderStatus {
	if !slices.ContainsFunc(n.regions.memoryEngines(), func(m *memoryEngine) bool { return m.replicator != nil }) {
		return nil
	}
	e := n.orderedEndpoint()
	st := e.replicator.Status()
	st.Endpoint, st.Partitions = e.name, n.dbs.SplitBrains.Records.List(n.local.Host+"/"+n.local.Service)
	st.TierLoss, _ = n.shared.Get(tieradmin.LossSetting)
	st.Resetting, st.Brought = n.registry.Recorder.Resetting.Load(), n.broughtSettings()
	if obstacle, problem := e.hosts.WhyUnadmitted(); obstacle != "" {
		st.Obstacle, st.Problem = obstacle, problem
	}
	return &st
}

// Tier returns the backing tier of the cluster.
func (n *Node) Tier() *tieradmin.Cluster { return &n.tier }

// The reads of Go programs and of the HTTP API in an ordered region. They use this node's copy while it is current,
// and wait for the commit of a write that they have seen. Otherwise they go to the primary.

// maxRereads bounds how often a read starts again because the write that it has seen was not committed.
const maxRereads = 3

func (x orderedEngine) read(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if c.Origin != cache.Application { // it is about this node's copy
		return x.readHere(ctx, c, await)
	}
	for range maxRereads {
		if await && !x.LoadedNow() && !x.n.local.Closed.Load() {
			if err := x.n.awaitLoaded(replication.WithRelay(ctx), x, x.replicator); err != nil {
				return cache.Reply{}, err
			}
			if !x.LoadedNow() {
				return commands.Forward(ctx, x.replicator, x.Region.Name(), &c)
			}
		}
		rep, err = x.readHere(ctx, c, false)
		ticket := x.ticketOf(&c)
		if err != nil || ticket == 0 {
			return rep, err
		}
		err = x.replicator.AwaitRead(ctx, ticket)
		if err == nil {
			return rep, nil
		}
	}
	return cache.Reply{}, fmt.Errorf("%w: %w", loadingError(x), cmp.Or(context.Cause(ctx), errors.New("a write of the key has not been committed")))
}

// readHere sees no part of a group or a transaction.
func (x orderedEngine) readHere(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	x.replicator.Executor.AwaitWhole()
	if store.Writes(c.Op) || await { // it stays on this node, or must not wait under the gate
		return x.memoryEngine.Execute(ctx, c, await)
	}
	key := c.Key
	if c.Op != cache.Get && c.Op != cache.Touch {
		key = ""
	}
	x.readIsolated(key, func() { rep, err = x.memoryEngine.Execute(ctx, c, false) })
	return rep, err
}

func (x orderedEngine) ticketOf(read *cache.Command) uint64 {
	if read.Op == cache.Get || read.Op == cache.Touch {
		return x.replicator.Reads.Uncommitted(read.Key)
	}
	return x.replicator.Reads.UncommittedAny()
}

// Load gives the region LoadTimeout, as the source is a better choice than a long wait.
func (x orderedEngine) Load(ctx context.Context, key string, from cached.Source) (cache.Element, error) {
	brief, cancel := context.WithTimeoutCause(ctx, LoadTimeout, cache.ErrLoading)
	defer cancel()
	rep, err := x.read(brief, cache.Command{Op: cache.Get, Key: key}, true)
	switch {
	case rep.Found:
		return rep.Element, err
	case x.n.local.Closed.Load():
		return cache.Element{}, cache.ErrClosed
	case errors.Is(err, cache.ErrLoading) || !x.LoadedNow():
		return loadUncached(ctx, key, from, errors.Join(cache.ErrLoading, err))
	}
	e, err := x.memoryEngine.Load(ctx, key, from)
	if ticket := x.replicator.Reads.Uncommitted(key); err == nil && ticket != 0 { // it may have found a write that came meanwhile
		err = x.replicator.AwaitRead(ctx, ticket)
	}
	return e, err
}

func (r *Region) lookupOrdered(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := r.Execute(ctx, cache.Command{Op: cache.Get, Key: key}, true)
	return rep.Element, rep.Found, err
}
