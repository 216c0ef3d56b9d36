// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"fmt"
	"runtime/debug"
	"slices"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// Waking another thread costs more than most steps of a member. So the goroutine that brings an
// event runs the member itself, unless another one is doing so (flat combining). Ticks and work
// that may take long are left to Run, as they would delay the caller's link or event loop.

// An event has one of its fields set.
type event struct {
	message *message
	call    *pendingRequest
	run     func()
}

const (
	maxPending  = 256 << 20 // bytes of queued messages beyond which others are dropped
	inlineBytes = 256 << 10 // of queued messages beyond which only Run handles them
	inlineSteps = 4         // after which a caller leaves the rest to Run
	fewRequests = 16        // in a step; more keep the processor busy without Config.Expect
)

// enqueue must be followed by Drive or poke. size is that of messages.
func (g *Group) enqueue(size int, events ...event) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err == nil && (size == 0 || g.pending < maxPending) {
		g.inbox, g.pending = append(g.inbox, events...), g.pending+size
	}
	return g.err
}

func (g *Group) wakeRun() { sleep.Wake(g.wake) }

// Drive passes on what was submitted. It does not block, and may call the done of any request.
func (g *Group) Drive() {
	for range inlineSteps {
		g.mu.Lock()
		idle := len(g.inbox) == 0
		g.mu.Unlock()
		if idle || !g.stepMu.TryLock() { // its holder looks at the inbox after the release
			return
		}
		finished := g.stepLocked(true, false)
		if g.stepMu.Unlock(); !finished {
			break
		}
	}
	g.wakeRun()
}

// takeInboxLocked moves the inbox to events.
func (g *Group) takeInboxLocked(inline bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil || inline && (g.out.ctx == nil || g.pending > inlineBytes) {
		return false
	}
	g.events, g.inbox, g.pending = g.inbox, g.events[:0], 0
	return true
}

// stepLocked handles the inbox, and returns false if it has left work to Run. A violated invariant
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
	} else if m.conf != conf { // WAIT counts the voters of the status
		g.publishStatus()
	}
	if g.out.flush(); m.postponed && !inline {
		m.quickOnly, m.postponed = false, false
		m.advance()
		g.out.flush()
	}
	// A goroutine in Do may have just been woken, and needs this processor.
	if n := m.requests.moved; n > 0 && n <= fewRequests && m.Expect != nil && g.awaiting.Load() == 0 {
		m.Expect()
	}
	g.clock.Store(int64(m.clock))
	if m.left() {
		g.closeLeft()
	}
	return !m.postponed
}

// stopLocked ends the member and fails its requests.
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
