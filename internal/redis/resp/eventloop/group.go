// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"errors"
	"log/slog"
	"runtime"
	"sync"
)

// A Group is the set of event loops of one server. Its methods may be called concurrently.
type Group struct {
	log *slog.Logger
	// running counts the loops' goroutines, and the goroutines of detached or dismissed
	// connections.
	running sync.WaitGroup

	mu     sync.Mutex // guards the fields below; taken before loop.mu
	closed bool       // no more connections are accepted
	loops  []*loop
	// ordinary and bulk choose the loops of the two kinds of connections; see assign.
	ordinary, bulk rotation
}

// A rotation takes the first loops of a Group in turn.
type rotation struct {
	opened bool // the loops have been started
	loops  int
	next   int
}

// NewGroup returns a Group. Its loops start with the first connection.
func NewGroup(log *slog.Logger) *Group { return &Group{log: log} }

// MaxLoops returns the most loops that a Group runs, which is one for each processor.
func MaxLoops() int { return runtime.GOMAXPROCS(0) }

// startLocked starts loops until there are n, or one cannot be started.
func (g *Group) startLocked(n int) {
	for len(g.loops) < n {
		p, err := newPoller()
		if errors.Is(err, errors.ErrUnsupported) {
			return
		}
		if err != nil {
			g.log.Warn("epoll failed: RESP clients get fewer event loops, or a goroutine each", "error", err)
			return
		}
		l := &loop{group: g, number: len(g.loops), poller: p, conns: map[int]*Conn{}}
		g.loops = append(g.loops, l)
		l.start()
	}
}

// Add assigns a connection to a loop. If it returns false, the caller must serve the connection in
// its own goroutine.
func (g *Group) Add(c *Conn) bool {
	c.spread = false
	return g.assign(c)
}

// assign adds a connection to the next loop that suits it. Ordinary connections get one loop for every two
// processors, which leaves the other processors to peer traffic and the garbage collector. Bulk readers get all
// loops (placement.go).
func (g *Group) assign(c *Conn) (added bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	turns, wanted := &g.ordinary, (MaxLoops()+1)/2
	if c.spread {
		turns, wanted = &g.bulk, MaxLoops()
	}
	if !turns.opened {
		g.startLocked(wanted)
		turns.opened, turns.loops = true, min(wanted, len(g.loops))
	}
	if turns.loops == 0 {
		return false
	}
	turns.next = (turns.next + 1) % turns.loops
	return g.loops[turns.next].add(c)
}

// Close stops the loops, dismisses their connections, and waits for every goroutine of the Group.
func (g *Group) Close() {
	for _, l := range g.refuseMore() {
		l.poller.interrupt()
	}
	g.running.Wait()
	for _, l := range g.loops {
		l.poller.close()
	}
}

func (g *Group) refuseMore() []*loop {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	return g.loops
}

// Len returns the number of connections in the loops, and the number of loops.
func (g *Group) Len() (conns, loops int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.loops {
		l.mu.Lock()
		conns += len(l.conns)
		l.mu.Unlock()
	}
	return conns, len(g.loops)
}
