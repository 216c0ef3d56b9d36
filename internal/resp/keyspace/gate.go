// SPDX-License-Identifier: Apache-2.0

package keyspace

import "time"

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
	if !s.shared && !s.grouped {
		s.share()
	}
}

func (s *Session) share() {
	acquired := s.space.gate.TryRLock()
	if !acquired {
		began := time.Now()
		s.beforeContention()
		s.space.gate.RLock()
		s.Waited += time.Since(began)
	}
	s.shared = true
	s.ReadClock()
}

// Sharing reports whether the session holds the gate, shared.
func (s *Session) Sharing() bool { return s.shared }

// Release gives up the shared gate, if the session holds it.
func (s *Session) Release() {
	if s.shared {
		s.shared = false
		s.space.gate.RUnlock()
	}
}

// Lock takes the gate exclusively, until Unlock.
func (s *Session) Lock() {
	if s.grouped {
		s.ReadClock()
		return
	}
	s.Release()
	acquired := s.space.gate.TryLock()
	if !acquired {
		began := time.Now()
		s.beforeContention()
		s.space.gate.Lock()
		s.Waited += time.Since(began)
	}
	s.space.beginGroup()
	s.locked = true
	s.ReadClock()
}

// Unlock ends Lock.
func (s *Session) Unlock() {
	if s.grouped {
		return
	}
	s.locked = false
	s.space.unlock()
}

// ReadClock renews Now.
func (s *Session) ReadClock() { s.now = s.selected.db.Base.Now() }

// beforeContention prepares a loop for a wait at the gate.
func (s *Session) beforeContention() {
	if s.loop == nil {
		return
	}
	s.loop.Flush() // peers must not wait for writes that have been answered
	script := s.space.script.Load()
	if script == nil || script.session == s {
		return
	}
	select {
	case <-script.done:
	case <-script.slow: // another client of this loop may be about to send SCRIPT KILL
		s.MayWait()
	}
}

// Atomically calls f while no other session of the Keyspace touches data. Calls may be nested.
func (s *Session) Atomically(f func()) {
	if s.atomic {
		f()
		return
	}
	s.Lock()
	s.atomic = true
	defer func() {
		s.atomic = false
		s.Unlock()
	}()
	f()
}

// InTransaction reports whether a transaction or script runs. Its commands must not wait.
func (s *Session) InTransaction() bool { return s.atomic }

// Probe returns unless commands hang on the gate.
func (k *Keyspace) Probe() {
	k.gate.RLock()
	defer k.gate.RUnlock()
}

// Contended reports whether the gate is held exclusively, or a session waits for that. It is for tests.
func (k *Keyspace) Contended() bool {
	acquired := k.gate.TryRLock()
	if acquired {
		k.gate.RUnlock()
	}
	return !acquired
}
