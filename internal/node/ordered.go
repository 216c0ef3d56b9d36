// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/commandcodec"
	"lateral/internal/mesh"
	"lateral/internal/order"
	"lateral/internal/sleep"
	"lateral/internal/valuecodec"
)

// An orderedEngine is the engine of a region with Mode=ordered: a replicated region that runs its writes
// on the primary (package order). Reads are those of its memoryEngine.
type orderedEngine struct{ *memoryEngine }

// Order returns the order of the node's ordered regions, or nil if it can have none.
func (n *Node) Order() *order.Order {
	if e := n.orderedEndpoint(); e != nil {
		return e.mesh.Order()
	}
	return nil
}

func (n *Node) orderedEndpoint() *endpoint {
	i := slices.IndexFunc(n.endpoints, (*endpoint).isOrdered)
	if i < 0 {
		return nil
	}
	return n.endpoints[i]
}

// isOrdered reports whether the endpoint has an ordered region, or may create one.
func (e *endpoint) isOrdered() bool {
	c := e.n.ccf
	return slices.ContainsFunc(slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand), func(r ccf.Region) bool {
		return r.Mode == ccf.ModeOrdered && slices.Contains(r.Auxiliaries, e.name)
	})
}

// orderedLog is the auxiliary of an ordered region. It asks no peer, as every answered write is here.
type orderedLog struct {
	*mesh.Mesh
	order *order.Order
}

// Append is that of the mesh, within the marks of a group.
func (l orderedLog) Append(c *cache.Change) {
	l.order.Changing()
	l.Mesh.Append(c)
}

// Note is Append.
func (l orderedLog) Note(c cache.Change) { l.Append(&c) }

func (x orderedEngine) do(ctx context.Context, c cache.Command, await bool) (cache.Reply, error) {
	m := x.memoryEngine
	if order.Entered(ctx) {
		return m.do(ctx, c, await)
	}
	if !writes(c.Op) || c.Origin != cache.Application {
		m.order.AwaitWhole()
		return m.do(ctx, c, await)
	}
	if err := x.admit(ctx, &c); err != nil {
		return cache.Reply{}, err
	}
	rep, err := x.write(ctx, &c)
	if err != nil {
		return rep, fmt.Errorf("%s in region %s: %w", c.Op, m.Name(), err)
	}
	return rep, m.await(ctx, c.Op, c.Acks, m.n.now())
}

// admit returns why this node refuses a write, once the region is loaded.
func (x orderedEngine) admit(ctx context.Context, c *cache.Command) error {
	if x.n.closed.Load() {
		return cache.ErrClosed
	}
	if err := x.n.awaitLoaded(ctx, x); err != nil {
		return err
	}
	if err := x.check(*c); err != nil {
		return err
	}
	if !stores(c.Op) {
		return nil
	}
	if err := x.checkRoom(c, true); err != nil {
		return fmt.Errorf("%s in region %s: %w", c.Op, x.Name(), err)
	}
	return nil
}

func (x orderedEngine) check(c cache.Command) error {
	if x.n.stopping.Load() && !x.n.closed.Load() && writes(c.Op) {
		return fmt.Errorf("%w: %s in region %s", cache.ErrStopping, c.Op, x.Name())
	}
	if c.Op == cache.Take {
		c.Op = cache.Put // it takes one key, never a prefix
	}
	return x.memoryEngine.check(c)
}

// write has the primary carry out a command, and returns when it is committed.
func (x orderedEngine) write(ctx context.Context, c *cache.Command) (rep cache.Reply, err error) {
	o := x.order
	term := o.Enter()
	bound := !commandcodec.CanEncode(c) || x.through() // only the node that writes can wait for its tier
	if term == nil && bound {
		term, err = o.Acquire(ctx)
	}
	switch {
	case err != nil:
		return rep, err
	case term == nil:
		return x.forward(ctx, c)
	}
	rep, err = x.runUnderGate(ctx, *c)
	o.Leave()
	if err != nil {
		return rep, err
	}
	return rep, term.Await(ctx)
}

func (x orderedEngine) runUnderGate(ctx context.Context, c cache.Command) (cache.Reply, error) {
	gate := x.order.Gate()
	single := c.Op != cache.Take && c.Value.Form != cache.FormCollection // a large collection is several changes
	if single {
		gate.RLock()
		defer gate.RUnlock()
		return x.run(ctx, c)
	}
	gate.Lock()
	defer gate.Unlock()
	x.order.Begin()
	defer x.order.End()
	return x.run(ctx, c)
}

// run carries out a write on the primary, under the gate. A take needs no votes there.
func (x orderedEngine) run(ctx context.Context, c cache.Command) (cache.Reply, error) {
	m := x.memoryEngine
	c.Acks = cache.NoAcks
	if c.Op != cache.Take {
		return m.do(ctx, c, false)
	}
	got, err := m.do(ctx, cache.Command{Op: cache.Get, Key: c.Key, Origin: cache.FromDisk}, false)
	if err != nil || !got.Found {
		return cache.Reply{}, err
	}
	_, err = m.do(ctx, cache.Command{Op: cache.Remove, Key: c.Key, Caller: c.Caller, Acks: cache.NoAcks}, false)
	return cache.Reply{Found: err == nil, Element: got.Element, Stamp: got.Element.Stamp}, err
}

func (x orderedEngine) forward(ctx context.Context, c *cache.Command) (cache.Reply, error) {
	request := commandcodec.AppendCommand(valuecodec.AppendText(nil, x.Name()), c)
	reply, err := x.order.Do(ctx, order.Commands, request)
	if errors.Is(err, order.ErrWithdrawn) {
		return cache.Reply{}, context.Cause(ctx)
	}
	if err == nil {
		reply, err = orderedErrors.Split(reply)
	}
	if err != nil {
		return cache.Reply{}, err
	}
	return commandcodec.DecodeReply(string(reply))
}

// orderedErrors keep their identity on the way from the primary. Wire numbers: only append.
var orderedErrors = commandcodec.Errors{cache.ErrMemory, cache.ErrFull, cache.ErrTooLarge, cache.ErrKey, cache.ErrClosed}

// serveCommand is the order.Handler of forwarded commands.
func (n *Node) serveCommand(r *order.Request) {
	in := valuecodec.Reader{Rest: string(r.Payload)}
	name := in.Text()
	c, err := commandcodec.DecodeCommand(in.Rest)
	if in.Bad != "" || err != nil || !writes(c.Op) {
		r.Decline()
		return
	}
	m := n.orderedEndpoint().replica(name)
	switch {
	case m == nil || m.order == nil:
		r.Decline()
	case !m.LoadedNow():
		r.Defer()
	default:
		rep, err := orderedEngine{m}.run(n.life, c)
		r.Answer(orderedErrors.Join(commandcodec.EncodeReply(&rep), err))
	}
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

// Changes polls whether the key is free. A watcher would take every write of the region off the path
// in place.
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

func (x orderedEngine) unwritable() string { return x.order.Status().Problem }

// orderStatus is nil until the node has an ordered region.
func (n *Node) orderStatus() *cache.OrderStatus {
	if !slices.ContainsFunc(n.regions.memories(), func(m *memoryEngine) bool { return m.order != nil }) {
		return nil
	}
	e := n.orderedEndpoint()
	st := e.mesh.Order().Status()
	st.Endpoint, st.Partitions = e.name, n.partitions.list()
	return &st
}
