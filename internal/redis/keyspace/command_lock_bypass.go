// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/db"
	"lateral/internal/db/cmdlock"
)

// A Bypass lets a read run while another session holds the command lock exclusively, as the primary
// and its replicas do for most writes. The read is optimistic: afterwards, Allows must confirm that
// none of its keys was written meanwhile.
type Bypass struct {
	s  *Session
	db *db.DB
	// lastWhole is the last position in the log at which no atomic group of writes was partly
	// applied.
	lastWhole uint64
	mark      uint64 // db.Tx.Mark at the start, to detect later writes by transactions
}

// BeginBypass starts a Bypass if another session holds the command lock exclusively and the
// selected database supports bypassing. It first tries to take the lock in shared mode. If that
// succeeds, the session keeps the lock, no bypass is needed, and possible is false.
func BeginBypass(s *Session) (b Bypass, possible bool) {
	base := s.selected.db.Base
	if s.shared || len(s.selected.db.Regions) > 1 {
		return b, false
	}
	d := base.txDatabase()
	if d == nil {
		return b, false
	}
	// Unlike acquire, this need not wait for an Export: the database is an ordered region, and an
	// Export reserves only the other regions.
	shared := s.space.commandLock.Try(cmdlock.Shared)
	s.shared = shared
	s.ReadClock()
	if shared || s.space.commandLock.Hold() != nil {
		return b, false
	}
	// Use the same time as the lock holder, so that a transaction cannot see a key as live after
	// this read has seen it as expired.
	s.now, possible = base.memory.Table.Budget().ReaderInstant(s.now)
	return Bypass{s, d, s.WritePermit.replicator.Reads.LastGroupBoundary(), d.Tx().Mark()}, possible
}

// Allows reports whether the result of reading key is valid. It is invalid if the key was written
// after the bypass began, or by the atomic group of writes that was in progress at that time.
func (b Bypass) Allows(key []byte) bool {
	k := b.s.Key(key)
	return !b.db.Sweeping() && !b.db.Tx().Touched(b.mark, k.Name) && b.s.WritePermit.replicator.Reads.UnchangedSince(b.lastWhole, k.Name)
}
