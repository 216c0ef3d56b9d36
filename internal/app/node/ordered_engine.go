// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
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

// An orderedEngine is the engine of a database, that is, a region with Mode=ordered. It sends
// writes to the primary (package replication), and serves reads from its memoryEngine.
type orderedEngine struct{ *memoryEngine }

// Replicator returns the replicator of the node's databases, or nil if the configuration allows no
// databases.
func (n *Node) Replicator() *replication.Replicator {
	if e := n.orderedEndpoint(); e != nil {
		return e.replicator
	}
	return nil
}

// orderedEndpoint returns the endpoint that replicates the databases, or nil.
func (n *Node) orderedEndpoint() *endpoint {
	i := slices.IndexFunc(n.endpoints, func(e *endpoint) bool { return e.replicator != nil })
	if i < 0 {
		return nil
	}
	return n.endpoints[i]
}

// isOrdered reports whether the endpoint has a database or may create one.
func (e *endpoint) isOrdered() bool {
	return e.hasOrderedConfig(func(*ccf.Region) bool { return true })
}

// An orderedLog passes the writes that bypass db.DB on to the replication log. The region.Region
// sends its writes to it as it would to any other auxiliary.
type orderedLog struct {
	*fetch.Fetcher
	log     databaseLog
	records *changelog.Log
}

// Reserve prepares the log for a large change.
func (l orderedLog) Reserve(bytes int) { l.records.Reserve(bytes) }

// Note appends a change to the replication log.
func (l orderedLog) Note(c cache.Change) { l.log.Append(&c, "") }

func (x orderedEngine) Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	m := x.memoryEngine
	// If ctx says so, the caller already holds the command lock and commits its writes itself. The
	// command then runs locally.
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

// admit waits until the region is loaded or commands can be relayed, and then returns an error if
// this node must refuse the write.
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
		// Validate a Take like a put, because it applies to one key and never to a prefix.
		c.Op = cache.Put
	}
	return x.memoryEngine.Validate(c)
}

// PutText always returns false, because a write to a database must wait for other hosts.
func (x orderedEngine) PutText(key, value string) bool { return false }

func (x orderedEngine) Invalidate(ctx context.Context, removal cache.Command) error {
	_, err := x.Execute(ctx, removal, true)
	return err
}

func (x orderedEngine) CheckAtomic() error { return nil }

// lockPollInterval is how often a caller that waits for a lock checks the key in this node's
// memory.
const lockPollInterval = 5 * time.Millisecond

// Changes returns a channel that signals whenever the key is found to be absent, which for a lock
// means that it is free. It polls instead of hooking into writes, so that writes are not slowed
// down.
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

// Unwritable returns the reason why the replicator cannot accept writes, or "". It omits problems
// that keep the whole host from serving, such as not being admitted to the cluster. The health
// checks report those once, rather than for each region.
func (x orderedEngine) Unwritable() string {
	st := x.replicator.Status()
	if st.Obstacle != "" || x.n.orderedEndpoint().hosts.IsUnadmitted() {
		return ""
	}
	return st.Problem
}

// replicationStatus returns the status of the databases' replication, or nil if the node has no
// database yet.
func (n *Node) replicationStatus() *cache.OrderStatus {
	if !slices.ContainsFunc(n.regions.memoryEngines(), func(m *memoryEngine) bool { return m.replicator != nil }) {
		return nil
	}
	e := n.orderedEndpoint()
	st := e.replicator.Status()
	st.Endpoint = e.name
	st.TierLoss, _ = n.shared.Get(tieradmin.LossSetting)
	st.SQLWitness = n.sqlWitness.Status()
	st.Resetting, st.Brought = n.registry.Recorder.Resetting.Load(), n.broughtSettings()
	st.UnsavedSettings = n.shared.Unsaved()
	if obstacle, problem := e.hosts.WhyUnadmitted(); obstacle != "" {
		st.Obstacle, st.Problem = obstacle, problem
	}
	return &st
}

// Tier returns the backing tier of the cluster.
func (n *Node) Tier() *tieradmin.Cluster { return &n.tier }

// The rest of this file handles the database reads of Go programs and of the HTTP API. While this
// host is an in-sync replica, a read uses local memory, and waits for the commit of any uncommitted
// write that it has seen. Otherwise the read goes to the primary.

// maxRereads bounds how often a read is repeated because a write that it saw was not committed.
const maxRereads = 3

// read runs a read command so that its result contains only committed writes.
func (x orderedEngine) read(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if c.Origin != cache.Application { // other origins, such as LocalOnly, ask for this node's own data
		return x.readHere(ctx, c, await)
	}
	for range maxRereads {
		if await && !x.LoadedNow() && !x.n.local.Closed.Load() {
			if err := x.n.awaitLoaded(replication.WithRelay(ctx), x, x.replicator); err != nil {
				return cache.Reply{}, err
			}
			// awaitLoaded also returns when the region is not loaded, but commands can be relayed
			// to the primary.
			if !x.LoadedNow() {
				return commands.Forward(ctx, x.replicator, x.Region.Name(), &c)
			}
		}
		rep, err = x.readHere(ctx, c, false)
		// If the read may have seen an uncommitted write, wait for the commit. If that fails, read
		// again.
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

// readHere runs a command on this node's data. It does not see a partly applied transaction, or a
// partly applied atomic group of changes from the log.
func (x orderedEngine) readHere(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	x.replicator.Executor.AwaitGroupBoundary()
	// readIsolated may take the command lock. Do not use it for a write that stays on this node, or
	// for a command that may wait for the region to load, which must not happen under that lock.
	if store.Writes(c.Op) || await {
		return x.memoryEngine.Execute(ctx, c, await)
	}
	key := c.Key
	if c.Op != cache.Get && c.Op != cache.Touch {
		key = ""
	}
	x.readIsolated(key, func() { rep, err = x.memoryEngine.Execute(ctx, c, false) })
	return rep, err
}

// ticketOf checks whether a read may have seen an uncommitted write. If so, it returns the value to
// pass to AwaitRead in order to wait for the commit. Otherwise it returns 0.
func (x orderedEngine) ticketOf(read *cache.Command) uint64 {
	if read.Op == cache.Get || read.Op == cache.Touch {
		return x.replicator.Reads.Uncommitted(read.Key)
	}
	return x.replicator.Reads.UncommittedAny()
}

// Load returns a key's value, and loads it from its source after a miss. It waits at most
// LoadTimeout for the region, even during a failover, because asking the source is better than a
// long wait.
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
	// Load may have found a write that arrived in the meantime, and is not committed yet.
	if ticket := x.replicator.Reads.Uncommitted(key); err == nil && ticket != 0 {
		err = x.replicator.AwaitRead(ctx, ticket)
	}
	return e, err
}

func (r *Region) lookupOrdered(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := r.Execute(ctx, cache.Command{Op: cache.Get, Key: key}, true)
	return rep.Element, rep.Found, err
}
