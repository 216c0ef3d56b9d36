// SPDX-License-Identifier: Apache-2.0

// Package cmdlock provides the command lock of a host's databases. A read, or a command that makes a
// single change, takes it in shared mode. A transaction or script that may write takes it exclusively.
//
// The lock behaves like a sync.RWMutex, except that a script may keep it for any length of time.
// Waiting callers must then be able to give up, which a mutex does not allow. A long-running holder
// therefore publishes a [Hold] and releases the mutex. A caller that acquires the mutex and finds a
// Hold releases the mutex again, and waits on the Hold's channels instead.
package cmdlock

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// A Lock is the command lock. The zero value is unlocked.
type Lock struct {
	mu   sync.RWMutex
	hold atomic.Pointer[Hold]
}

// A Hold stands for a long exclusive use of a Lock, such as a slow script.
type Hold struct {
	// ID identifies the Hold among those on all nodes. It is random and never 0.
	ID uint64
	// Kill asks the holder to abort, without blocking. It reports false if it is too late to abort.
	Kill func() bool

	// done is closed when the Hold ends, and busy is closed by SetBusy.
	done, busy chan struct{}
}

// Prolong converts the caller's exclusive lock into a Hold, so that waiting callers can give up or
// kill the holder. The caller keeps exclusive access, and ends the Hold with Shorten.
func (g *Lock) Prolong(kill func() bool) *Hold {
	h := &Hold{ID: rand.Uint64() | 1, Kill: kill, done: make(chan struct{}), busy: make(chan struct{})}
	g.hold.Store(h)
	g.mu.Unlock()
	return h
}

// Shorten ends the Hold and gives the caller an ordinary exclusive lock again.
func (g *Lock) Shorten() {
	g.mu.Lock()
	close(g.hold.Swap(nil).done)
}

// Hold returns the current Hold, or nil if there is none.
func (g *Lock) Hold() *Hold { return g.hold.Load() }

// SetBusy marks the Hold as busy, which wakes the callers of AwaitUnlessBusy. The holder calls it
// at most once.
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

// Await blocks until the Hold has ended.
func (h *Hold) Await() { <-h.done }

// AwaitUnlessBusy blocks until the Hold has ended or is marked as busy, and reports whether it has
// ended.
func (h *Hold) AwaitUnlessBusy() (ended bool) {
	select {
	case <-h.done:
	case <-h.busy:
	}
	return isClosed(h.done)
}

// An Access is a locking mode: shared or exclusive.
type Access bool

const (
	Shared    Access = false
	Exclusive Access = true
)

// Try acquires the lock if that is possible without waiting.
func (g *Lock) Try(a Access) (locked bool) {
	if a == Exclusive {
		locked = g.mu.TryLock()
	} else {
		locked = g.mu.TryRLock()
	}
	return locked && g.releaseIfHeld(a) == nil
}

// Acquire waits for the mutex and returns nil with the lock held. If a Hold is active, it returns
// the Hold instead, and the caller does not have the lock.
func (g *Lock) Acquire(a Access) *Hold {
	if a == Exclusive {
		g.mu.Lock()
	} else {
		g.mu.RLock()
	}
	return g.releaseIfHeld(a)
}

// releaseIfHeld is called with the mutex locked. If a Hold is active, it unlocks the mutex and
// returns the Hold.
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

// Lock acquires the lock exclusively, waiting for any Hold to end.
func (g *Lock) Lock() { g.await(Exclusive) }

// Unlock releases an exclusive lock.
func (g *Lock) Unlock() { g.mu.Unlock() }

// RLock acquires the lock in shared mode, waiting for any Hold to end.
func (g *Lock) RLock() { g.await(Shared) }

// RUnlock releases a shared lock.
func (g *Lock) RUnlock() { g.mu.RUnlock() }
