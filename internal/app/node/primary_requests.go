// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/commands"
	"lateral/internal/storage/store"
)

// serveRequests registers the handlers for the requests that other hosts forward to this node while
// it is the primary: commands, import batches, tier administration and settings.
func (e *endpoint) serveRequests() {
	find := func(name string) commands.Region {
		if m := e.engineForRequest(name); m != nil {
			return requestTarget{m}
		}
		return nil
	}
	e.replicator.Executor.Handle(replication.Commands, func(r *replication.Request) { commands.Serve(e.n.local.Life, e.replicator, r, find) })
	e.replicator.Executor.Handle(replication.Batches, func(r *replication.Request) { commands.ServeBatch(r, e.n.importer.WriteAsPrimary) })
	e.replicator.Executor.Handle(replication.Tiers, e.n.tier.Serve)
	e.replicator.Executor.Handle(replication.Settings, func(r *replication.Request) { r.Answer(e.n.shared.Serve(r.Payload)) })
}

// engineForRequest returns this node's engine for a region that another host has as a database, or
// nil. During a change of modes, the region may have Mode=replicate here.
func (e *endpoint) engineForRequest(name string) *memoryEngine {
	if m := e.orderedRegion(name); m != nil {
		return m
	}
	m := e.replica(name)
	if m == nil || !m.Mode().Replicated() {
		return nil
	}
	return m
}

// CreateOrdered creates a database that another host has, unless this node already has the region.
func (n *Node) CreateOrdered(name string) { n.orderedEndpoint().orderedRegion(name) }

// A requestTarget adapts a memoryEngine to commands.Region, on which the primary runs commands.
type requestTarget struct{ m *memoryEngine }

func (r requestTarget) Name() string                 { return r.m.Region.Name() }
func (r requestTarget) LoadedNow() bool              { return r.m.LoadedNow() }
func (r requestTarget) Generation(key string) uint64 { return r.m.Region.Generation(key) }

func (r requestTarget) Prepare(request *replication.Request, c *cache.Command) (postponed bool, err error) {
	return r.m.localDB.Prepare(request, c)
}

func (r requestTarget) DoHere(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Get {
		if err := r.m.localDB.CheckPinned(c.Key); err != nil {
			return cache.Reply{}, err
		}
	}
	if store.Stores(c.Op) {
		if err := r.m.CheckMemory(); err != nil {
			return cache.Reply{}, err
		}
	}
	if store.Writes(c.Op) {
		r.m.reportFirstChange()
	}
	return r.m.Execute(ctx, c, false)
}

func (r requestTarget) Read(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return r.m.n.regions.lookup(r.m.Region.Name()).Execute(ctx, c, c.Origin == cache.Application)
}

func (r requestTarget) Awaits() bool { return r.m.replicator == nil || r.m.cached.HasWriteThrough() }

// barrierTime bounds the wait for peers when the primary has the region with Mode=replicate.
const barrierTime = time.Second

func (r requestTarget) AwaitWrites(ctx context.Context) error {
	if r.m.replicator == nil { // the host that forwarded the write must be able to read it back
		r.m.cached.AwaitPeers(ctx, barrierTime)
	}
	return r.m.cached.AwaitWriteThrough(ctx)
}

func (r requestTarget) Delay() func() {
	b, began := r.m.localDB.Backing(), r.m.n.local.Now()
	if b == nil {
		return nil
	}
	return func() { b.Await(r.m.n.local.Life, began) }
}
