// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/db/order"
	"lateral/internal/db/order/commands"
)

// The reads of Go programs and of the HTTP API in an ordered region. They use this node's copy while it is current,
// and wait for the commit of a write that they have seen. Otherwise they go to the primary.

// maxRereads bounds how often a read starts again because the write that it has seen was not committed.
const maxRereads = 3

func (x orderedEngine) read(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	if c.Origin != cache.Application { // it is about this node's copy
		return x.readHere(ctx, c, await)
	}
	for range maxRereads {
		if await && !x.LoadedNow() && !x.n.closed.Load() {
			if err := x.n.awaitLoaded(order.WithRelay(ctx), x); err != nil {
				return cache.Reply{}, err
			}
			if !x.LoadedNow() {
				return commands.Forward(ctx, x.order, x.Name(), &c)
			}
		}
		rep, err = x.readHere(ctx, c, false)
		ticket := x.ticketOf(&c)
		if err != nil || ticket == 0 {
			return rep, err
		}
		err = x.order.AwaitRead(ctx, ticket)
		if err == nil {
			return rep, nil
		}
	}
	return cache.Reply{}, fmt.Errorf("%w: %w", loadingError(x), cmp.Or(context.Cause(ctx), errors.New("a write of the key has not been committed")))
}

// readHere sees no part of a group or a transaction.
func (x orderedEngine) readHere(ctx context.Context, c cache.Command, await bool) (rep cache.Reply, err error) {
	x.order.Executor.AwaitWhole()
	if writes(c.Op) || await { // it stays on this node, or must not wait under the gate
		return x.memoryEngine.do(ctx, c, await)
	}
	key := c.Key
	if c.Op != cache.Get && c.Op != cache.Touch {
		key = ""
	}
	x.isolate(key, func() { rep, err = x.memoryEngine.do(ctx, c, false) })
	return rep, err
}

func (x orderedEngine) ticketOf(read *cache.Command) uint64 {
	if read.Op == cache.Get || read.Op == cache.Touch {
		return x.order.Reads.Uncommitted(read.Key)
	}
	return x.order.Reads.UncommittedAny()
}

// Load gives the region LoadTimeout, as the source is a better choice than a long wait.
func (x orderedEngine) Load(ctx context.Context, key string, from source) (cache.Element, error) {
	brief, cancel := context.WithTimeoutCause(ctx, LoadTimeout, cache.ErrLoading)
	defer cancel()
	rep, err := x.read(brief, cache.Command{Op: cache.Get, Key: key}, true)
	switch {
	case rep.Found:
		return rep.Element, err
	case x.n.closed.Load():
		return cache.Element{}, cache.ErrClosed
	case errors.Is(err, cache.ErrLoading) || !x.LoadedNow():
		return loadUncached(ctx, key, from, errors.Join(cache.ErrLoading, err))
	}
	e, err := x.memoryEngine.Load(ctx, key, from)
	if ticket := x.order.Reads.Uncommitted(key); err == nil && ticket != 0 { // it may have found a write that came meanwhile
		err = x.order.AwaitRead(ctx, ticket)
	}
	return e, err
}

func (r *Region) lookupOrdered(ctx context.Context, key string) (cache.Element, bool, error) {
	rep, err := r.do(ctx, cache.Command{Op: cache.Get, Key: key}, true)
	return rep.Element, rep.Found, err
}
