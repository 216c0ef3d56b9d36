// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"runtime/debug"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// Waking another thread costs more than most steps of a member. So the goroutine that delivers an
// event runs the member itself, unless another goroutine is already running it (flat combining).
// Ticks and potentially slow work are left to Run, because they would delay the caller's link or
// event loop.

// An event is an input for the member: a message, a request or a function to run. Exactly one field
// is set.
type event struct {
	message *message
	call    *pendingRequest
	run     func()
}

const (
	maxPending  = 256 << 20 // bytes of queued messages beyond which new messages are dropped
	inlineBytes = 256 << 10 // bytes of queued messages beyond which only Run processes them
	inlineSteps = 4         // steps that Drive takes before it leaves the rest to Run
	// fewRequests is the most requests in a step for which Config.Expect is called. Under a heavier
	// load the CPU stays busy anyway.
	fewRequests = 16
)

// enqueue adds events to the inbox. size is their size in bytes if they are messages, and otherwise 0.
// Messages are dropped if the inbox is full. The caller must then call Drive or wakeRun. enqueue
// returns an error if the member has stopped.
func (g *Group) enqueue(size int, events ...event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == nil && (size == 0 || g.pending < maxPending) {
		g.inbox, g.pending = append(g.inbox, events...), g.pending+size
	}
	return g.err
}

func (g *Group) wakeRun() { sleep.Wake(g.wake) }

// Drive processes queued events, such as submitted requests, on the calling goroutine. It does not
// block, and may call the done callback of any request.
func (g *Group) Drive() {
	for range inlineSteps {
		g.mu.Lock()
		idle := len(g.inbox) == 0
		g.mu.Unlock()
		// If another goroutine holds stepMu, leave the events to that goroutine, which checks the
		// inbox again after unlocking.
		if idle || !g.stepMu.TryLock() {
			return
		}
		finished := g.stepLocked(true, false)
		if g.stepMu.Unlock(); !finished {
			break
		}
	}
	g.wakeRun()
}

// takeInboxLocked moves the inbox to g.events. It returns false if the member has stopped, or if
// inline is set and the work has to be left to Run.
func (g *Group) takeInboxLocked(inline bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil || inline && (g.out.ctx == nil || g.pending > inlineBytes) {
		return false
	}
	g.events, g.inbox, g.pending = g.inbox, g.events[:0], 0
	return true
}

// stepLocked processes the inbox, and a tick if tick is set. inline is true if the caller is not
// Run. stepLocked returns false if it has left work for Run. A panic from a violated invariant
// stops this member, but not the process and its other regions.
func (g *Group) stepLocked(inline, tick bool) (finished bool) {
	defer func() {
		if v := recover(); v != nil {
			err := fmt.Errorf("%w: this member has failed and needs a restart: %v", cache.ErrNoMajority, v)
			g.log.Error("exact region failed", "error", err, "stack", string(debug.Stack()))
			g.stopLocked(err)
		}
	}()
	if !g.takeInboxLocked(inline) {
		return false
	}
	m, conf := g.m, g.m.conf
	// Postpone slow requests in the first pass, so that pending messages are sent before those
	// requests run.
	m.quickOnly, m.postponed, m.requests.moved = true, false, 0
	for _, e := range g.events {
		switch {
		case e.message != nil:
			m.receive(e.message)
		case e.call != nil:
			m.submit(e.call)
		default:
			m.advance()
			e.run()
		}
	}
	clear(g.events)
	if m.advance(); tick {
		m.tick()
		m.advance()
		g.publishStatus()
		g.busy.Store(new(m.busyMessages()))
	} else if m.conf != conf {
		// WAIT counts the voters in the status, so publish a membership change without waiting for
		// a tick.
		g.publishStatus()
	}
	if g.out.flush(); m.postponed && !inline {
		m.quickOnly, m.postponed = false, false
		m.advance()
		g.out.flush()
	}
	// Under a light load, hint that the next message is due soon, so that the caller polls instead
	// of sleeping. Skip this while a goroutine waits in Do: it may have just been woken, and needs
	// this CPU.
	if n := m.requests.moved; n > 0 && n <= fewRequests && m.Expect != nil && g.awaiting.Load() == 0 {
		m.Expect()
	}
	g.clock.Store(int64(m.clock))
	if m.left() {
		g.closeLeft()
	}
	return !m.postponed
}

// stopLocked stops the member with err, and fails all its outstanding requests.
func (g *Group) stopLocked(err error) {
	g.mu.Lock()
	if g.err != nil {
		g.mu.Unlock()
		return
	}
	events := slices.Concat(g.events, g.inbox)
	g.err, g.inbox = err, nil
	g.mu.Unlock()
	g.status.Store(&cache.ExactStatus{Problem: err.Error(), Advice: cache.AdviceOther, Members: []cache.ExactMember{}})
	g.unready.Store(new(err.Error()))
	g.m.failSent("this member has stopped")
	for _, c := range g.m.requests.unsent {
		c.finish(nil, err)
	}
	for _, e := range events {
		if e.call != nil {
			e.call.finish(nil, err)
		}
	}
	close(g.done)
}
