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
	opened bool       // the loops have been started, and the slice no longer changes
	closed bool       // no more connections are accepted
	loops  []*loop
	next   int
}

// NewGroup returns a Group. Its loops start with the first connection.
func NewGroup(log *slog.Logger) *Group { return &Group{log: log} }

// openLocked starts one loop for every two processors. The remaining processors are left for peer
// traffic and the garbage collector.
func (g *Group) openLocked() {
	g.opened = true
	for range (runtime.GOMAXPROCS(0) + 1) / 2 {
		p, err := newPoller()
		if errors.Is(err, errors.ErrUnsupported) {
			return
		}
		if err != nil {
			g.log.Warn("epoll failed: each RESP client has its own goroutine", "error", err)
			return
		}
		l := &loop{group: g, poller: p, conns: map[int]*Conn{}}
		g.loops = append(g.loops, l)
		l.start()
	}
}

// Add assigns a connection to a loop. If it returns false, the caller must serve the connection in
// its own goroutine.
func (g *Group) Add(c *Conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	if !g.opened {
		g.openLocked()
	}
	if len(g.loops) == 0 {
		return false
	}
	g.next++
	return g.loops[g.next%len(g.loops)].add(c)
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
