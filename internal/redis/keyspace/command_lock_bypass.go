// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/db"
	"lateral/internal/db/cmdlock"
)

// A Bypass lets a read run while another session holds the command lock exclusively, as the primary
// and its replicas do for most writes. The read is optimistic: its result is valid only if the log
// and the db.Tx show that none of its keys was written meanwhile.
type Bypass struct {
	s  *Session
	db *db.DB
	// lastWhole is the log ticket of the last moment at which no group was partly applied.
	lastWhole uint64
	mark      uint64 // result of db.Tx.Mark
}

// BeginBypass starts a Bypass if the command lock is held exclusively by others and the selected
// database supports bypassing. If the lock turns out to be free, the session may end up holding it
// shared, and possible is false.
func BeginBypass(s *Session) (b Bypass, possible bool) {
	base := s.selected.db.Base
	if s.shared || len(s.selected.db.Regions) > 1 {
		return b, false
	}
	d := base.txDatabase()
	if d == nil {
		return b, false
	}
	shared := s.space.commandLock.Try(cmdlock.Shared) // No need to check for an Export, which does not reserve this database.
	s.shared = shared
	s.ReadClock()
	if shared || s.space.commandLock.Hold() != nil {
		return b, false
	}
	// Use the same time as the lock holder, so that a transaction cannot see a key as live after
	// this read has seen it as expired.
	s.now, possible = base.memory.Region.Table().Budget().ReaderInstant(s.now)
	return Bypass{s, d, s.WritePermit.replicator.Reads.LastGroupBoundary(), d.Tx().Mark()}, possible
}

// Allows reports whether the result of reading key is valid. It is not if the key was written since
// the bypass began, or by the group that was in progress at that time.
func (b Bypass) Allows(key []byte) bool {
	k := b.s.Key(key)
	return !b.db.Sweeping() && !b.db.Tx().Touched(b.mark, k.Name) && b.s.WritePermit.replicator.Reads.UnchangedSince(b.lastWhole, k.Name)
}
