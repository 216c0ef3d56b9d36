// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"lateral/internal/db"
	"lateral/internal/db/cmdlock"
)

// A Bypass lets a read run while another session holds the gate exclusively, as the primary and its followers do for
// most writes. The result counts if the log and the db.Tx show that none of its keys was written meanwhile.
type Bypass struct {
	s         *Session
	db        *db.DB
	lastWhole uint64
	mark      uint64 // of db.Tx
}

// BeginBypass returns one if the gate is taken and the selected database allows it. If the gate is free it may share that.
func BeginBypass(s *Session) (b Bypass, possible bool) {
	base := s.selected.db.Base
	if s.shared || len(s.selected.db.Regions) > 1 {
		return b, false
	}
	d := base.txDatabase()
	if d == nil {
		return b, false
	}
	shared := s.space.commandLock.Try(cmdlock.Shared) // an Export does not concern this database
	s.shared = shared
	s.ReadClock()
	if shared || s.space.commandLock.Hold() != nil {
		return b, false
	}
	// A transaction must not find a key live that this read has found expired.
	s.now, possible = base.memory.Region.Table().Budget().ReaderInstant(s.now)
	return Bypass{s, d, s.WritePermit.replicator.Reads.LastWhole(), d.Tx().Mark()}, possible
}

// Allows reports whether a key has not been written since the bypass began, nor by the group that was open then.
func (b Bypass) Allows(key []byte) bool {
	k := b.s.Key(key)
	return !b.db.Sweeping() && !b.db.Tx().Touched(b.mark, k.Name) && b.s.WritePermit.replicator.Reads.UnchangedSince(b.lastWhole, k.Name)
}
