// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/order"
	"lateral/internal/storage/changelog"
)

// An orderedEngine is the engine of a region with Mode=ordered: a database (database.go) that runs its writes
// on the primary (package order). Reads are those of its memoryEngine.
type orderedEngine struct{ *memoryEngine }

// Order returns the order of the node's ordered regions, or nil if it can have none.
func (n *Node) Order() *order.Order {
	if e := n.orderedEndpoint(); e != nil {
		return e.order
	}
	return nil
}

func (n *Node) orderedEndpoint() *endpoint {
	i := slices.IndexFunc(n.endpoints, func(e *endpoint) bool { return e.order != nil })
	if i < 0 {
		return nil
	}
	return n.endpoints[i]
}

// isOrdered reports whether the endpoint has an ordered region, or may create one.
func (e *endpoint) isOrdered() bool { return len(e.orderedConfigs()) > 0 }

// orderedLog is the auxiliary by which the writes of a mirror reach the log.
type orderedLog struct {
	meshPeers
	log     databaseLog
	records *changelog.Log
}

// Reserve prepares the log for a large change.
func (l orderedLog) Reserve(bytes int) { l.records.Reserve(bytes) }

// Note appends a change.
func (l orderedLog) Note(c cache.Change) { l.log.Append(&c, "") }

func (x orderedEngine) do(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	m := x.memoryEngine
	if order.Entered(ctx) {
		return m.do(ctx, c, await)
	}
	if !writes(c.Op) || c.Origin != cache.Application {
		return x.read(ctx, c, await)
	}
	if err := x.admit(ctx, &c); err != nil {
		return cache.Reply{}, err
	}
	began := m.n.now()
	rep, err := m.write(ctx, &c)
	if err != nil {
		return rep, fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(m.Name()), err)
	}
	return rep, m.await(ctx, c.Op, c.Acks, began)
}

// admit returns why this node refuses a write, once the region is loaded.
func (x orderedEngine) admit(ctx context.Context, c *cache.Command) error {
	if x.n.closed.Load() {
		return cache.ErrClosed
	}
	if err := x.n.awaitLoaded(order.WithRelay(ctx), x); err != nil {
		return err
	}
	if err := x.check(*c); err != nil {
		return err
	}
	if !stores(c.Op) {
		return nil
	}
	if err := x.checkRoom(c, true); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(x.Name()), err)
	}
	return nil
}

func (x orderedEngine) check(c cache.Command) error {
	if x.n.stopping.Load() && !x.n.closed.Load() && writes(c.Op) {
		return fmt.Errorf("%w: %s in %s", cache.ErrStopping, c.Op, textfmt.Region(x.Name()))
	}
	if c.Op == cache.Take {
		c.Op = cache.Put // it takes one key, never a prefix
	}
	return x.memoryEngine.check(c)
}

// PutText declines, as a write waits for other nodes.
func (x orderedEngine) PutText(key, value string) bool { return false }

func (x orderedEngine) invalidate(ctx context.Context, removal cache.Command) error {
	_, err := x.do(ctx, removal, true)
	return err
}

func (x orderedEngine) CheckAtomic() error { return nil }

// freePoll is how often a caller that waits for a lock looks at this node's copy.
const freePoll = 5 * time.Millisecond

// Changes polls whether the key is free, which costs the writes of other keys nothing.
func (x orderedEngine) Changes(key string) (changed <-chan struct{}, stop func(), err error) {
	free := make(chan struct{})
	ctx, stop := context.WithCancel(x.n.life)
	go func() {
		for ctx.Err() == nil {
			sleep.For(ctx, freePoll)
			if _, held := x.Peek(x.n.now(), key); held {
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

// unwritable leaves an obstacle to the condition that reports it once for all regions.
func (x orderedEngine) unwritable() string {
	st := x.order.Status()
	if st.Obstacle != "" || x.n.orderedEndpoint().isUnadmitted() {
		return ""
	}
	return st.Problem
}

// orderStatus is nil until the node has an ordered region.
func (n *Node) orderStatus() *cache.OrderStatus {
	if !slices.ContainsFunc(n.regions.memories(), func(m *memoryEngine) bool { return m.order != nil }) {
		return nil
	}
	e := n.orderedEndpoint()
	st := e.order.Status()
	st.Endpoint, st.Partitions = e.name, n.forks.records.List(n.host+"/"+n.service)
	st.TierLoss, _ = n.shared.Get(tierLossSetting)
	st.Resetting, st.Brought = n.recorder.resetting.Load(), n.broughtSettings()
	if obstacle, problem := e.whyUnadmitted(); obstacle != "" {
		st.Obstacle, st.Problem = obstacle, problem
	}
	return &st
}
