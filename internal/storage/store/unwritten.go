// SPDX-License-Identifier: Apache-2.0

package store

import "github.com/zeebo/xxh3"

// A Position says which changes of a table its backing tier has. The table keeps every other entry, a tombstone too,
// whatever its bounds. A Position never changes.
type Position struct {
	Time   uint64          // the tier has the changes up to this version time
	Except map[uint32]bool // but for the keys with these values of ExceptionOf
}

// ExceptionOf is equal on all hosts, and is stored.
func ExceptionOf(key string) uint32 { return uint32(xxh3.HashString(key)) }

// Lacks reports whether the tier may lack a change of a key. A nil Position stands for no tier, and lacks nothing.
func (p *Position) Lacks(key string, time uint64) bool {
	return p != nil && (time > p.Time || (len(p.Except) > 0 && p.Except[ExceptionOf(key)]))
}

// MoveStored changes the Position, unless the tier has ended. The caller evicts afterwards.
func (t *Table) MoveStored(p *Position) {
	if last := t.tierPosition.Load(); last != nil {
		t.tierPosition.CompareAndSwap(last, p)
	}
}

// Overfull reports whether the table exceeds MaxObjects or MaxBytes.
func (t *Table) Overfull() bool { return t.full() }

// SetStored begins a backing tier, or with nil ends it.
func (t *Table) SetStored(p *Position) { t.tierPosition.Store(p) }

// Stored returns the Position, or nil without a backing tier.
func (t *Table) Stored() *Position { return t.tierPosition.Load() }

// ChangedAt returns the version time of the value, or of its lifetime if that is later.
func (e *Entry) ChangedAt() uint64 { return max(e.time, e.ttl().from) }

// Unwritten reports whether an entry has to stay, since the backing tier may lack it.
func (t *Table) Unwritten(e *Entry) bool {
	p := t.tierPosition.Load()
	return p != nil && e.shared && p.Lacks(e.LentKey(), e.ChangedAt())
}

// postponePurge queues a tombstone again if it is Unwritten, behind the tombstones up to a time.
func (t *Table) postponePurge(s *shard, x purgeRef, after uint64) (postponed bool) {
	postponed = s.holdsTombstone(x) && t.Unwritten(s.at(x.slot))
	if postponed {
		s.indexTombstone(x.time, after+1, x.slot)
	}
	return postponed
}
