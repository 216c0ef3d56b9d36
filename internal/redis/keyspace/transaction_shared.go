// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"sync/atomic"

	"lateral/internal/storage/store"
)

// A transaction that only reads first runs under the shared command lock, so that it delays neither other
// readers nor the writers of single keys. The run is optimistic: its result counts only if none of its keys has
// changed, expired or been evicted meanwhile. Otherwise the transaction runs again under the exclusive lock.
// The same happens as soon as a script becomes slow, or does anything else than read keys that it lists.

// errNeedsExclusive stops a script that cannot continue under the shared lock. No client sees this error.
var errNeedsExclusive = errors.New("the script needs the exclusive command lock")

// exclusiveTurns is how many read-only transactions take the exclusive lock at once after a shared run has
// been wasted. It bounds the wasted work if the keys are written constantly, or if a slow script is repeated.
const exclusiveTurns = 8

// A sharingBackoff counts the read-only transactions that have yet to skip the shared run.
type sharingBackoff struct{ turns atomic.Int32 }

func (b *sharingBackoff) takeTurn() (skips bool) {
	skips = b.turns.Load() > 0
	if skips {
		b.turns.Add(-1)
	}
	return skips
}

// RunReadOnly runs f atomically, like Run with repeatable set, but shares the command lock if
// Session.SharesTransactions allows it. f must not write. Before each read, it must call BeforeRead with
// the key. Before anything else that touches data or has an effect, it must call RequireExclusive.
func (t Transaction) RunReadOnly(f func()) error {
	s := t.s
	mayShare := s.SharesTransactions && !s.atomic && !s.inGroup && !s.WritePermit.Held()
	if !mayShare || readSetTable(s) == nil || s.space.sharingBackoff.takeTurn() {
		return t.Run(true, f)
	}
	s.Release() // Taking the lock anew reads the clock.
	if err := s.ShareUnlessBusy(); err != nil {
		return Discarded{err}
	}
	final := t.runShared(f)
	if final {
		return nil
	}
	s.space.sharingBackoff.turns.Store(exclusiveTurns)
	return t.Run(true, f)
}

// readSetTable returns the table that holds all keys of the selected database, or nil if a command may
// also read other regions, a tier or another host.
func readSetTable(s *Session) *store.Table {
	base := s.selected.db.Base
	if len(s.selected.db.Regions) > 1 || base.txDatabase() == nil || s.MayFetch() {
		return nil
	}
	return base.memory.Table
}

// runShared calls f once while the session holds the shared lock, and then releases the lock. If final is
// false, the reply must be discarded, and f must run again.
func (t Transaction) runShared(f func()) (final bool) {
	s := t.s
	// A tier may have been turned on while the session waited for the lock.
	table := readSetTable(s)
	if table == nil {
		return false
	}
	// A removal of many keys that starts after Watch invalidates the read set. One that has started
	// earlier may be half done.
	s.readSet.Begin()
	s.readSet.Watch(table)
	if s.selected.db.Base.database().Sweeping() {
		return false
	}
	// As under the exclusive lock, the time stands still, and MayWait does not release the lock.
	s.shared, s.sharedRun, s.atomic, s.repeatable, s.refusal = false, true, true, true, nil
	s.frozen++
	defer func() {
		s.shared, s.sharedRun, s.atomic = true, false, false
		s.frozen--
		s.Release()
	}()
	hits, misses := s.Hits, s.Misses
	f()
	consistent := s.readSet.Unchanged() && !s.ExpiredSinceNow()
	switch {
	case s.cancellation == errNeedsExclusive:
		s.cancellation = nil
	case s.cancellation != nil: // The owner of the session repeats or forwards the request.
		return true
	// A refusal may be due to the memory that other scripts were using at the same time.
	case consistent && s.refusal == nil:
		return true
	}
	s.Hits, s.Misses = hits, misses
	return false
}

// Shared reports whether the running transaction holds only the shared command lock.
func (t Transaction) Shared() bool { return t.s.sharedRun }

// BeforeRead must be called before a transaction that is Shared reads a key, and before the key is
// passed to WritePermit.NoteRead.
func (t Transaction) BeforeRead(key []byte) {
	k := t.s.Key(key)
	t.s.readSet.Add(k.Region.memory.Table, k.Name)
}

// RequireExclusive returns nil unless the running script is Shared. In that case it stops the script, which
// then starts again under the exclusive lock.
func (t Transaction) RequireExclusive() error {
	if !t.s.sharedRun {
		return nil
	}
	if !t.Cancelled() {
		t.Cancel(errNeedsExclusive)
	}
	return errNeedsExclusive
}

// A ReadCheck finds out whether a single command under the shared lock has seen its keys at one point in time.
// It also covers keys that are only in a tier, because every write locks its key in the region's table.
// The zero value checks nothing.
type ReadCheck struct {
	s         *Session
	uncertain bool // a key may change without the read set noticing
}

// BeginReadCheck starts a check.
func BeginReadCheck(s *Session) ReadCheck {
	s.readSet.Begin()
	return ReadCheck{s: s}
}

// Add must be called for each key, before the command runs.
func (c *ReadCheck) Add(key []byte) {
	k := c.s.Key(key)
	m := k.Region.memory
	if m == nil {
		c.uncertain = true
		return
	}
	c.s.readSet.Add(m.Table, k.Name)
	// A removal of many keys that has started before the key was added may be half done.
	if m.Database != nil && m.Database.Sweeping() {
		c.uncertain = true
	}
}

// Changed ends the check, and reports whether a key may have changed since it was added.
func (c *ReadCheck) Changed() bool { return c.s != nil && (!c.s.readSet.Unchanged() || c.uncertain) }
