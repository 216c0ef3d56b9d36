// SPDX-License-Identifier: Apache-2.0

package store

import "lateral/cache"

// A Role says which copy removes the elements of a table for room or for idleness. Copies of one log stay equal only
// if one of them decides that.
type Role uint8

// The roles.
const (
	Independent Role = iota // each copy for itself
	Primary                 // this copy, for all
	Replica                 // another copy
)

// An Order is the one log that a table may be a copy of. Its methods may run under the lock of a shard.
type Order interface {
	Role() Role
	// Enter reports whether the Primary may append to the log, until Leave. It does not wait.
	Enter() bool
	Leave()
}

// Role returns the present one. While an eviction loses nothing, each copy evicts for itself.
func (t *Table) Role() Role {
	if t.replicationLog == nil || t.hasCopies.Load() {
		return Independent
	}
	return t.replicationLog.Role()
}

// SetHasCopies changes Config.HasCopies. No eviction by the former value follows its return. The caller sets the rule
// again, since that depends on it.
func (t *Table) SetHasCopies(has bool) {
	t.lockAll()
	defer t.unlockAll()
	t.hasCopies.Store(has)
}

// Decide calls remove, unless this copy may not remove elements for room or idleness now.
func (t *Table) Decide(remove func()) (allowed bool) {
	switch t.Role() {
	case Replica:
		return false
	case Primary:
		entered := t.replicationLog.Enter()
		if !entered {
			return false
		}
		defer t.replicationLog.Leave()
	}
	remove()
	return true
}

// RepeatEviction repeats an eviction of the Primary. The caller has locked the key.
func (t *Table) RepeatEviction(key string, hash uint64) {
	s := t.shard(hash)
	e, slot := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live {
		return
	}
	if !t.full() {
		t.budgetEvictions.Add(1)
	}
	t.evictSlot(s, slot)
}

// SetCopyRoom bounds the tables with an Order to what the smallest other copy has room for; 0 is no bound.
func (b *Budget) SetCopyRoom(bytes int64) {
	b.replicaCapacity.Store(bytes)
	b.setReportThreshold(b.limit.Load())
	if b.ExceedsCopyRoom() {
		b.overLimit.Store(true)
	}
}

func (b *Budget) setReportThreshold(limit int64) {
	if room := b.replicaCapacity.Load(); room > 0 && (limit == 0 || room < limit) {
		limit = room
	}
	if limit == 0 {
		b.reportThreshold.Store(unlimitedReportThreshold)
		return
	}
	b.reportThreshold.Store(limit >> 16)
}

// ExceedsCopyRoom reports whether the bound of SetCopyRoom is exceeded.
func (b *Budget) ExceedsCopyRoom() bool { return b.exceedsReplicaCapacity(0) }

func (b *Budget) exceedsReplicaCapacity(margin int64) bool {
	room := b.replicaCapacity.Load()
	return room > 0 && b.replicatedUsed.Load() > room-margin
}

func (b *Budget) addReplicated(bytes int64) {
	b.replicatedUsed.Add(bytes)
	if b.ExceedsCopyRoom() && !b.overLimit.Load() {
		b.overLimit.Store(true)
	}
}

// Room returns what the limit leaves to the tables with an Order, or 0 without a limit. All else may take half.
func (b *Budget) Room() int64 {
	limit := b.limit.Load()
	others := b.used.Load() - b.replicatedUsed.Load()
	others -= others % max(slack(limit), 1) // so that the result seldom changes
	return limit - min(max(others, 0), limit/2)
}

// Tolerance returns by how much a Follower exceeds its limit while the Primary makes room.
func Tolerance(limit int64) int64 { return limit / 8 }

// reconcileTolerance keeps a Follower of a full cache from emptying its other tables, and from refusing their writes.
func (b *Budget) reconcileTolerance() {
	var evictable int64
	for _, t := range *b.tables.Load() {
		if t.Role() == Replica {
			evictable += t.evictableBytes()
		}
	}
	b.tolerance.Store(min(evictable, Tolerance(b.limit.Load())))
}

// expireReplicas makes room by what the log has ended. The primary may have freed that long ago, and logs no expiry.
func (b *Budget) expireReplicas(now int64) {
	for _, t := range *b.tables.Load() {
		for freed := t.Role() == Replica; freed && b.exceeded(0); {
			before := t.Len()
			for _, x := range t.candidates(nil, now, sampleSize) {
				if x.order == 0 {
					t.evictCandidate(now, x)
				}
			}
			freed = t.Len() < before
		}
	}
}

// evictForReplica evicts a step towards the bound of SetCopyRoom, and all that is beyond its slack. The caller holds mu.
func (b *Budget) evictForReplica() {
	more, end := true, b.used.Load()-evictionStep
	for more && b.ExceedsCopyRoom() && (b.used.Load() >= end || b.exceedsReplicaCapacity(-slack(b.replicaCapacity.Load()))) {
		more = b.evictOne(b.now(), replicatedCaches) || b.evictOne(b.now(), replicatedSessions)
	}
	b.noVictimForReplica.Store(!more)
}

// belongsTo reports whether the table may be evicted from now, as one of a class.
func (t *Table) belongsTo(c evictionClass) bool {
	if c != t.class && (c != t.class+replicatedCaches || t.replicationLog == nil) {
		return false
	}
	return t.Decide(func() {})
}

// limitOf returns the bound for which a class is evicted from.
func (b *Budget) limitOf(c evictionClass) int64 {
	if c >= replicatedCaches {
		return b.replicaCapacity.Load()
	}
	return b.limit.Load()
}
