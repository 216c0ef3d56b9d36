// SPDX-License-Identifier: Apache-2.0

package store

// A shard is locked for some hundred nanoseconds at a time. sync.RWMutex parks a blocked
// goroutine at once and hands the lock over when it wakes it; on a busy machine that goroutine
// owns the lock for tens of µs before it is scheduled, and a waiting writer blocks new readers
// (a lock convoy). So a goroutine that finds a shard locked tries a little longer than it is
// locked for, and then waits at the gate, a sync.Mutex, which is owned only by running
// goroutines. Writers of one key at a time hold it with the lock. Passes over a whole shard
// need not.
const (
	spinTries  = 100 // a put of a large region waits for memory some five times while it has the lock
	pauseTurns = 40  // turns of a loop between two tries, some 20 ns
)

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

// spin calls try until that has the lock, and reports whether it has.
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
