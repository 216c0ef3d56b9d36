// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/db/order"
	"lateral/internal/db/order/commands"
)

// serveRequests lets this node run the commands and imports of others while it is the primary.
func (e *endpoint) serveRequests() {
	find := func(name string) commands.Region {
		if m := e.copyForRequest(name); m != nil {
			return requestCopy{m}
		}
		return nil
	}
	e.order.Executor.Handle(order.Commands, func(r *order.Request) { commands.Serve(e.n.life, e.order, r, find) })
	e.order.Executor.Handle(order.Batches, func(r *order.Request) { commands.ServeBatch(r, importWriter{e.n}.writeAsPrimary) })
	e.order.Executor.Handle(order.Tiers, e.n.serveTier)
	e.order.Executor.Handle(order.Settings, func(r *order.Request) { r.Answer(e.n.shared.Serve(r.Payload)) })
}

// copyForRequest returns this node's copy of a region that another has as ordered, or nil. During a change of
// modes it may be a replicated one.
func (e *endpoint) copyForRequest(name string) *memoryEngine {
	if m := e.orderedRegion(name); m != nil {
		return m
	}
	m := e.replica(name)
	if m == nil || !m.Mode().Replicated() {
		return nil
	}
	return m
}

// CreateOrdered makes a region that another node has as ordered, unless this one has it.
func (n *Node) CreateOrdered(name string) { n.orderedEndpoint().orderedRegion(name) }

// A requestCopy is a commands.Region.
type requestCopy struct{ *memoryEngine }

func (r requestCopy) DoHere(ctx context.Context, c cache.Command) (cache.Reply, error) {
	if c.Op == cache.Get {
		if err := r.checkPinned(c.Key); err != nil {
			return cache.Reply{}, err
		}
	}
	if stores(c.Op) {
		if err := r.CheckMemory(); err != nil {
			return cache.Reply{}, err
		}
	}
	return r.do(ctx, c, false)
}

func (r requestCopy) Read(ctx context.Context, c cache.Command) (cache.Reply, error) {
	return r.n.regions.lookup(r.Name()).Do(ctx, &c)
}

func (r requestCopy) Awaits() bool { return r.order == nil || r.through() }

// barrierTime bounds the wait for the peers of a region that the primary only replicates.
const barrierTime = time.Second

func (r requestCopy) AwaitWrites(ctx context.Context) error {
	if r.order == nil { // the origin is to read its own write
		r.awaitPeers(ctx, barrierTime)
	}
	return r.written(ctx)
}

func (r requestCopy) Delay() func() {
	b, began := r.Backing(), r.n.now()
	if b == nil {
		return nil
	}
	return func() { b.Await(r.n.life, began) }
}
