// SPDX-License-Identifier: Apache-2.0

package store

import "lateral/internal/base/sleep"

// A shard is typically locked for a few hundred nanoseconds. sync.RWMutex parks a blocked goroutine
// immediately, and hands it the lock when waking it. On a busy machine that goroutine then owns the
// lock for tens of microseconds before it is scheduled, and a waiting writer also blocks new
// readers. The result is a lock convoy.
//
// To avoid this, goroutines spin on mu for a little longer than the typical hold time, and queue on
// entryLock, a sync.Mutex, which is normally acquired only by running goroutines. A reader spins
// first, and queues on entryLock if that fails. A single-key writer takes entryLock first, then
// spins, and holds both locks. Passes over a whole shard need not hold entryLock.
const (
	// spinTries has to cover a put into a large region, which has about five cache misses while it
	// holds the lock.
	spinTries  = 100
	pauseTurns = 40 // loop iterations between two tries, about 20 ns
)

// walkSlots is how many slots a pass visits per lock acquisition. Work that grows with the number of
// keys must release the shard's lock that often, because an event loop that waits for the lock makes
// all of its clients wait.
const walkSlots = 256

func (s *shard) rlock() {
	locked := spin(s.mu.TryRLock)
	if locked {
		return
	}
	s.entryLock.Lock()
	s.mu.RLock()
	s.entryLock.Unlock()
}

func (s *shard) lock() {
	s.entryLock.Lock()
	locked := s.mu.TryLock() || spin(s.mu.TryLock)
	if !locked {
		s.mu.Lock()
	}
}

func (s *shard) unlock() {
	s.mu.Unlock()
	s.entryLock.Unlock()
}

// yield releases and reacquires the write lock during a long pass, so that waiting goroutines can
// run.
func (s *shard) yield() {
	s.mu.Unlock()
	s.relock()
}

// yieldCore releases and reacquires the write lock during background work. In between, it lets the
// threads that are waiting for this core run.
func (s *shard) yieldCore() {
	s.mu.Unlock()
	sleep.Yield()
	s.relock()
}

func (s *shard) relock() {
	s.entryLock.Lock() // waiting goroutines hold entryLock until they have had their turn
	s.mu.Lock()
	s.entryLock.Unlock()
}

// yieldRead releases and reacquires the read lock during a long pass, so that a waiting writer, and
// the readers behind that writer, can run.
func (s *shard) yieldRead() {
	s.mu.RUnlock()
	s.rlock()
}

// spin calls try up to spinTries times, and reports whether a call acquired the lock.
func spin(try func() bool) bool {
	for range spinTries {
		spinPause()
		locked := try()
		if locked {
			return true
		}
	}
	return false
}

//go:noinline
func spinPause() {
	for range pauseTurns {
	}
}
