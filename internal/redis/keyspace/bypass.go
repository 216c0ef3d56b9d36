// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/db/gate"

// A Bypass lets a read run while another session holds the gate exclusively, as the primary and its followers do for
// most writes. The result counts if the log shows that none of its keys was written meanwhile.
type Bypass struct {
	s         *Session
	lastWhole uint64
}

// BeginBypass returns one if the gate is taken and the selected database allows it. If the gate is free it may share that.
func BeginBypass(s *Session) (b Bypass, possible bool) {
	db := s.selected.db
	if s.shared || len(db.Regions) > 1 || !db.Base.isolates() {
		return b, false
	}
	shared := s.space.gate.Try(gate.Shared) // an Export does not concern this database
	s.shared = shared
	s.ReadClock()
	if shared || s.space.gate.Hold() != nil {
		return b, false
	}
	// A transaction must not find a key live that this read has found expired.
	s.now, possible = db.Base.memory.Table().Budget().ReaderInstant(s.now)
	return Bypass{s, s.Turn.order.LastWhole()}, possible
}

// Allows reports whether a key has not been written since the bypass began, nor by the group that was open then.
func (b Bypass) Allows(key []byte) bool {
	k := b.s.Key(key)
	return !k.Region.memory.Sweeping() && b.s.Turn.order.UnchangedSince(b.lastWhole, k.Name)
}
