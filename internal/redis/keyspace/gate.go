// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"time"

	"lateral/internal/db/cmdlock"
)

// A Flusher sends what it has held back.
type Flusher = interface{ Flush() }

// A Loop runs the commands of many sessions in one goroutine, and sends their writes to peers
// together. A session that waited there would hold up all others.
type Loop interface {
	// Defer records a write that the region has held back.
	Defer(region Flusher)
	// Flush flushes the recorded regions.
	Flush()
	// Detach has another goroutine continue the loop. The caller's stays with the session.
	Detach()
}

// SetLoop says in which loop the session runs from now on; nil is a goroutine of its own.
func (s *Session) SetLoop(l Loop) { s.loop = l }

// InLoop reports whether the session still runs in the loop that was set.
func (s *Session) InLoop() bool { return s.loop != nil }

// MayWait is called before anything that may block or take long. It releases the shared gate and
// the loop, so that no other client waits.
func (s *Session) MayWait() {
	s.Release()
	s.loaded = nil
	if s.loop != nil {
		s.loop.Detach()
		s.loop = nil
	}
}

// Share takes the gate, shared, unless the session holds it.
func (s *Session) Share() {
	if !s.shared && !s.inGroup {
		s.acquire(cmdlock.Shared, false)
	}
}

// ShareUnlessBusy is Share for the beginning of a command. It fails with ErrScriptBusy.
func (s *Session) ShareUnlessBusy() error {
	if s.shared || s.inGroup {
		return nil
	}
	return s.acquire(cmdlock.Shared, true)
}

// acquire can fail only with unlessBusy.
func (s *Session) acquire(access cmdlock.Access, unlessBusy bool) error {
	if s.inGroup {
		s.freeze()
		return nil
	}
	s.Release()
	acquired := s.space.commandLock.Try(access) || awaitCommandLock(s, access, unlessBusy)
	for acquired && s.space.export.Load() != nil {
		yielded := yieldToExport(s, access)
		if !yielded {
			break
		}
		acquired = awaitCommandLock(s, access, unlessBusy)
	}
	if unlessBusy { // the command begins only now, and what others have written meanwhile is not in its span
		s.WritePermit.BeginSpan()
	}
	switch {
	case !acquired:
		return ErrScriptBusy
	case access == cmdlock.Shared:
		s.shared = true
		s.ReadClock()
	default:
		s.space.beginGroup()
		s.locked = true
		s.freeze()
	}
	return nil
}

func awaitCommandLock(s *Session, access cmdlock.Access, unlessBusy bool) (acquired bool) {
	began := time.Now()
	defer func() { s.Waited += time.Since(began) }()
	if s.loop != nil {
		s.loop.Flush() // peers must not wait for writes that have been answered
	}
	for {
		hold := s.space.commandLock.Acquire(access)
		if hold == nil {
			return true
		}
		s.MayWait() // another client of this loop may be about to send SCRIPT KILL
		if !unlessBusy {
			hold.Await()
		}
		ended := hold.AwaitUnlessBusy()
		if !ended {
			return false
		}
	}
}

// Sharing reports whether the session holds the gate, shared.
func (s *Session) Sharing() bool { return s.shared }

// Release gives up the shared gate, if the session holds it.
func (s *Session) Release() {
	if s.shared {
		s.shared = false
		s.space.commandLock.RUnlock()
	}
}

// Lock takes the gate exclusively. Nothing expires or is evicted until Unlock.
func (s *Session) Lock() { s.acquire(cmdlock.Exclusive, false) }

// LockUnlessBusy is Lock for the beginning of a command. It fails with ErrScriptBusy.
func (s *Session) LockUnlessBusy() error { return s.acquire(cmdlock.Exclusive, true) }

// Unlock ends Lock.
func (s *Session) Unlock() {
	s.thaw()
	if s.inGroup {
		return
	}
	s.locked = false
	s.space.unlock()
}

// Probe returns unless commands hang on the gate. Behind a long script they do not: they are refused.
func (k *Keyspace) Probe() {
	hold := k.commandLock.Acquire(cmdlock.Shared)
	if hold == nil {
		k.commandLock.RUnlock()
	}
}

// Contended reports whether the gate is held exclusively, or a session waits for that. It is for tests.
func (k *Keyspace) Contended() bool {
	acquired := k.commandLock.Try(cmdlock.Shared)
	if acquired {
		k.commandLock.RUnlock()
	}
	return !acquired
}
