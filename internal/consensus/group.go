// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// A Transport delivers messages to Group.Receive of other processes, at most once each.
type Transport interface {
	// Send copies a message without blocking. It returns false if that needs Stream.
	Send(to Addr, message []byte) bool
	// Stream sends a message of any size, and blocks until it is sent or lost.
	Stream(ctx context.Context, to Addr, message []byte)
}

// A Group runs a member on real time. Its methods may be called concurrently.
type Group struct {
	transport Transport
	log       *slog.Logger
	started   time.Time
	clock     atomic.Int64 // the member's groupClock
	status    atomic.Pointer[cache.ExactStatus]
	busy      atomic.Pointer[[]message] // for keepAlive, replaced at each tick
	wake      chan struct{}
	left      chan struct{} // closed when Leave may return
	done      chan struct{} // closed when the member has stopped
	streaming sync.Map      // addresses to which a Raft message is being streamed

	mu      sync.Mutex // guards the fields below
	inbox   []event
	pending int   // bytes of the messages in inbox
	err     error // why the member has stopped

	// Owned by Run.
	m       *member
	buf     []byte
	streams sync.WaitGroup
}

// An event has one of its fields set.
type event struct {
	message *message
	call    *call
	run     func()
}

const (
	keepLog    = 4 << 20
	maxPending = 256 << 20 // beyond it messages are dropped
)

// New returns a member that is in no group yet. Run must be called.
func New(c Config, t Transport, log *slog.Logger) *Group {
	g := &Group{transport: t, log: log, started: time.Now(), wake: make(chan struct{}, 1), left: make(chan struct{}), done: make(chan struct{})}
	g.m = newMember(c, environment{keepLog: keepLog, rand: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		monotonic: func() time.Duration { return time.Since(g.started) }})
	g.status.Store(new(g.m.status()))
	return g
}

// Run serves until ctx ends. A violated invariant stops this member, but not the process and its
// other regions.
func (g *Group) Run(ctx context.Context) {
	defer g.streams.Wait()
	defer func() {
		err := cache.ErrClosed
		if v := recover(); v != nil {
			err = fmt.Errorf("%w: this member has failed and needs a restart: %v", cache.ErrNoMajority, v)
			g.log.Error("exact region failed", "error", err, "stack", string(debug.Stack()))
		}
		g.status.Store(&cache.ExactStatus{Problem: err.Error(), Members: []cache.ExactMember{}})
		g.mu.Lock()
		g.err, g.inbox = err, nil
		g.mu.Unlock()
		close(g.done)
	}()
	g.m.send = func(to Addr, msg *message) { g.send(ctx, to, msg) }
	g.streams.Go(g.keepAlive)
	ticker := time.NewTicker(tickInterval)
	defer ticker.Stop()
	left := sync.OnceFunc(func() { close(g.left) })
	var events []event
	for {
		ticked := false
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			ticked = true
		case <-g.wake:
			// Clients that are about to add a request go first. Waiting longer for a fuller batch
			// does not raise the throughput.
			runtime.Gosched()
		}
		g.mu.Lock()
		events, g.inbox, g.pending = g.inbox, events[:0], 0
		g.mu.Unlock()
		g.handle(events)
		if ticked {
			g.m.tick()
			g.m.advance()
			g.publish()
			g.busy.Store(new(g.m.busyMessages()))
		}
		g.clock.Store(int64(g.m.clock))
		if g.m.leaving && g.m.left() {
			left()
		}
	}
}

// keepAlive stands in for the heartbeats while the leader executes a slow request. Otherwise the
// request would cause an election, be repeated, and cause the next.
func (g *Group) keepAlive() {
	const every = 2 // ticks
	ticker := time.NewTicker(every * tickInterval)
	defer ticker.Stop()
	var last *[]message
	for stalled := 0; ; stalled += every {
		select {
		case <-g.done:
			return
		case <-ticker.C:
		}
		if now := g.busy.Load(); now != last || now == nil {
			last, stalled = now, 0
		} else if stalled < requestTicks {
			for _, msg := range *now {
				g.transport.Send(addrOf(msg.to), msg.append(nil))
			}
		}
	}
}

func (m *member) busyMessages() (all []message) {
	for _, p := range m.peers {
		if m.leads() && p.id != m.id {
			all = append(all, message{kind: kindBusy, from: m.id, to: p.id, group: m.group})
		}
	}
	return all
}

func (g *Group) handle(events []event) {
	for _, e := range events {
		switch {
		case e.message != nil:
			g.m.receive(e.message)
		case e.call != nil:
			g.m.submit(e.call)
		default:
			g.m.advance()
			e.run()
		}
	}
	clear(events)
	g.m.advance()
}

// publish updates the status, and logs what has changed.
func (g *Group) publish() {
	st := g.m.status()
	switch old, waited := g.status.Swap(&st), g.m.ticks-g.m.served; {
	case g.m.leaving:
	case old.Group != "" && old.Group != st.Group:
		g.log.Warn("exact region has left its group", "group", old.Group)
	case st.Problem == "" && (old.Problem != "" || old.Leader != st.Leader):
		g.log.Info("exact region has a leader", "leader", st.Leader, "term", st.Term, "group", st.Group)
	case !st.Joining && (waited == patienceTicks || waited > patienceTicks && st.Problem != old.Problem):
		g.log.Warn("exact region refuses commands", "reason", st.Problem)
	}
}

func (g *Group) send(ctx context.Context, to Addr, msg *message) {
	var encoded []byte
	if msg.state == nil {
		if encoded = msg.append(g.buf[:0]); g.transport.Send(to, encoded) || msg.kind == kindBeacon {
			g.buf = encoded
			return
		}
		g.buf = nil
	}
	if msg.kind == kindRaft { // Raft repeats what is not confirmed, so copies would pile up
		if _, busy := g.streaming.LoadOrStore(to, true); busy {
			return
		}
	}
	g.streams.Go(func() {
		if encoded == nil {
			encoded = msg.append(nil)
		}
		if g.transport.Stream(ctx, to, encoded); msg.kind == kindRaft {
			g.streaming.Delete(to)
		}
	})
}

func (g *Group) enqueue(e event, size int) error {
	g.mu.Lock()
	err := g.err
	if err == nil && (size == 0 || g.pending < maxPending) {
		g.inbox, g.pending = append(g.inbox, e), g.pending+size
	}
	g.mu.Unlock()
	select {
	case g.wake <- struct{}{}:
	default:
	}
	return err
}

// Receive takes a message of another process and keeps its bytes. It does not block.
func (g *Group) Receive(from Addr, b []byte) error {
	msg, err := decode(b)
	if err != nil || addrOf(msg.from) != from {
		return errMalformed
	}
	g.enqueue(event{message: msg}, len(b))
	return nil
}

// Do has the leader execute a request, at most once, and returns the reply after the commit.
// Neither may be changed afterwards. Unless an error wraps cache.ErrInDoubt, nothing was done.
func (g *Group) Do(ctx context.Context, request []byte) ([]byte, error) {
	return g.await(ctx, func(done func([]byte, error)) event {
		return event{call: &call{request: request, done: done, gone: ctx.Done()}}
	})
}

func (g *Group) await(ctx context.Context, begin func(done func([]byte, error)) event) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	type result struct {
		reply []byte
		err   error
	}
	answered := make(chan result, 1)
	if err := g.enqueue(begin(func(reply []byte, err error) { answered <- result{reply, err} }), 0); err != nil {
		return nil, err
	}
	select {
	case r := <-answered:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", cache.ErrInDoubt, ctx.Err())
	case <-g.done:
		return nil, fmt.Errorf("%w: this member has stopped", cache.ErrInDoubt)
	}
}

// Recover returns what may be lost by going on from this member's data without a majority, and
// with confirm does so.
func (g *Group) Recover(ctx context.Context, confirm bool) (risk string, err error) {
	text, err := g.await(ctx, func(done func([]byte, error)) event {
		return event{run: func() {
			risk, err := g.m.recoverable()
			if err != nil {
				err = fmt.Errorf("%w: %w", cache.ErrNotRecovered, err)
			} else if confirm {
				g.log.Warn("recovering exact region", "risk", risk)
				g.m.recover()
			}
			done([]byte(risk), err)
		}}
	})
	return string(text), err
}

// Prefer makes this member lead rather than one that has not called it.
func (g *Group) Prefer() { g.enqueue(event{run: func() { g.m.preferred = true }}, 0) }

// Leave hands over leadership and vote, so that the end of this process is no failure.
func (g *Group) Leave(ctx context.Context) {
	g.enqueue(event{run: func() { g.m.leaving = true }}, 0)
	select {
	case <-g.left:
	case <-g.done:
	case <-ctx.Done():
	}
}

// Now estimates the group's clock; 0 before the first entry.
func (g *Group) Now() int64 { return groupClock(g.clock.Load()).at(time.Since(g.started)) }

// Status returns the state at the last tick. Its slices must not be changed.
func (g *Group) Status() cache.ExactStatus { return *g.status.Load() }
