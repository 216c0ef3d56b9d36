// SPDX-License-Identifier: Apache-2.0

// Package cmdlock has the lock under which commands read and write.
//
// It is a sync.RWMutex, except that a script may hold it for any length of time. Callers must then be able
// to stop waiting, which a mutex does not allow. So a long holder leaves a Hold in its place, and releases
// the mutex. A caller that gets the mutex and finds a Hold waits for its channels instead.
package cmdlock

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// A Lock is free in its zero value.
type Lock struct {
	mu   sync.RWMutex
	hold atomic.Pointer[Hold]
}

// A Hold is a long exclusive use of a Gate.
type Hold struct {
	// ID distinguishes it from the holds of all nodes. It is not 0.
	ID uint64
	// Kill asks the holder to give up. It reports whether that comes in time, and does not block.
	Kill func() bool

	done, busy chan struct{}
}

// Prolong makes the caller's exclusive lock a Hold, until Shorten.
func (g *Lock) Prolong(kill func() bool) *Hold {
	h := &Hold{ID: rand.Uint64() | 1, Kill: kill, done: make(chan struct{}), busy: make(chan struct{})}
	g.hold.Store(h)
	g.mu.Unlock()
	return h
}

// Shorten makes the Hold an exclusive lock again.
func (g *Lock) Shorten() {
	g.mu.Lock()
	close(g.hold.Swap(nil).done)
}

// Hold returns the current one, or nil.
func (g *Lock) Hold() *Hold { return g.hold.Load() }

// SetBusy ends the waits in AwaitUnlessBusy. The holder calls it at most once.
func (h *Hold) SetBusy() { close(h.busy) }

// Busy reports whether SetBusy has been called. The Hold may be nil.
func (h *Hold) Busy() bool { return h != nil && isClosed(h.busy) }

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Await returns when the hold has ended.
func (h *Hold) Await() { <-h.done }

// AwaitUnlessBusy reports whether the hold has ended, as soon as it has or is busy.
func (h *Hold) AwaitUnlessBusy() (ended bool) {
	select {
	case <-h.done:
	case <-h.busy:
	}
	return isClosed(h.done)
}

// An Access is the way in which a Gate is locked.
type Access bool

// The accesses.
const (
	Shared    Access = false
	Exclusive Access = true
)

// Try locks the gate if that takes no wait.
func (g *Lock) Try(a Access) (locked bool) {
	if a == Exclusive {
		locked = g.mu.TryLock()
	} else {
		locked = g.mu.TryRLock()
	}
	return locked && g.releaseIfHeld(a) == nil
}

// Acquire locks the gate, or returns the Hold that keeps it from that.
func (g *Lock) Acquire(a Access) *Hold {
	if a == Exclusive {
		g.mu.Lock()
	} else {
		g.mu.RLock()
	}
	return g.releaseIfHeld(a)
}

// releaseIfHeld releases the mutex if there is a Hold, and returns that.
func (g *Lock) releaseIfHeld(a Access) *Hold {
	h := g.hold.Load()
	switch {
	case h == nil:
	case a == Exclusive:
		g.mu.Unlock()
	default:
		g.mu.RUnlock()
	}
	return h
}

func (g *Lock) await(a Access) {
	for h := g.Acquire(a); h != nil; h = g.Acquire(a) {
		h.Await()
	}
}

// Lock locks the gate exclusively, however long that takes.
func (g *Lock) Lock() { g.await(Exclusive) }

// Unlock ends an exclusive lock.
func (g *Lock) Unlock() { g.mu.Unlock() }

// RLock shares the gate, however long that takes.
func (g *Lock) RLock() { g.await(Shared) }

// RUnlock ends a shared lock.
func (g *Lock) RUnlock() { g.mu.RUnlock() }
