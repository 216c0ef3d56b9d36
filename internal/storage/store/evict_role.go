// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"

	"lateral/internal/base/cache"
)

// A Role says which replica decides to remove a table's elements when memory is short or they are
// idle. Replicas that follow one log stay identical only if a single replica makes these decisions.
type Role uint8

// The roles.
const (
	Independent Role = iota // each replica decides for itself
	Primary                 // this replica decides for all replicas
	Replica                 // another replica decides
)

// An Order is the replication log that a table follows or leads. Its methods may be called under a
// shard's lock.
type Order interface {
	Role() Role
	// Enter reports whether the primary may append to the log. If so, the caller must call Leave
	// when done. Enter does not block.
	Enter() bool
	Leave()
}

// Role returns the table's current role. It is Independent if the table has no Config.Order, or if
// evicted elements survive elsewhere (Config.HasCopies), because each replica can then evict on its
// own.
func (t *Table) Role() Role {
	if t.replicationLog == nil || t.hasCopies.Load() {
		return Independent
	}
	return t.replicationLog.Role()
}

// SetHasCopies changes Config.HasCopies. Once it returns, no eviction uses the old value. The
// caller must call SetRule again, because the effective rule depends on this setting.
func (t *Table) SetHasCopies(has bool) {
	t.lockAll()
	defer t.unlockAll()
	t.hasCopies.Store(has)
}

// IfMayEvict calls remove if this replica is currently allowed to evict elements or remove idle ones,
// and reports whether it did.
func (t *Table) IfMayEvict(remove func()) (allowed bool) {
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

// RepeatEviction applies an eviction that the primary has made. The caller must have locked the
// key.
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

// SetReplicaCapacity limits the replicated tables (those with a Config.Order) to the capacity of the
// smallest other replica, in bytes. Zero means no limit.
func (b *Budget) SetReplicaCapacity(bytes int64) {
	b.replicaCapacity.Store(bytes)
	b.setReportThreshold(b.limit.Load())
	if b.ExceedsReplicaCapacity() {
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
	b.reportThreshold.Store(min(limit>>16, maxReportThreshold))
}

// ExceedsReplicaCapacity reports whether the replicated tables exceed the capacity set by SetReplicaCapacity.
func (b *Budget) ExceedsReplicaCapacity() bool { return b.exceedsReplicaCapacity(0) }

func (b *Budget) exceedsReplicaCapacity(margin int64) bool {
	room := b.replicaCapacity.Load()
	return room > 0 && b.replicatedUsed.Load() > room-margin
}

func (b *Budget) addReplicated(bytes int64) {
	b.replicatedUsed.Add(bytes)
	if b.ExceedsReplicaCapacity() && !b.overLimit.Load() {
		b.overLimit.Store(true)
	}
}

// ReplicatedCapacity returns how many bytes of the limit are available to the replicated tables, or 0 if there is
// no limit. Other memory use reduces the result by at most half of the limit.
func (b *Budget) ReplicatedCapacity() int64 {
	limit := b.limit.Load()
	others := b.used.Load() - b.replicatedUsed.Load()
	others -= others % max(slack(limit), 1) // round down, so that the result rarely changes
	return limit - min(max(others, 0), limit/2)
}

// Tolerance returns by how many bytes a replica may exceed its limit while it waits for the primary
// to evict.
func Tolerance(limit int64) int64 { return limit / 8 }

// reconcileTolerance recomputes how far usage may exceed the limit. Only the primary can evict from
// a table with the Replica role, so the evictable data in such tables is tolerated, up to
// Tolerance. Otherwise a replica of a full cache would empty its other tables and refuse writes to
// them.
func (b *Budget) reconcileTolerance() {
	var evictable int64
	for _, t := range *b.tables.Load() {
		if t.Role() == Replica {
			evictable += t.evictableBytes()
		}
	}
	b.primaryEvictable.Store(evictable)
	b.tolerance.Store(min(evictable, Tolerance(b.limit.Load())))
}

// awaitsPrimaryEvictions reports whether the primary's evictions will bring this replica back to its
// limit. After a large write, a replica is over its limit and cannot evict anything itself until those
// evictions arrive. No write is refused meanwhile, so the replica must not report that it is stuck.
func (b *Budget) awaitsPrimaryEvictions() bool {
	limit := b.limit.Load()
	due := min(b.primaryEvictable.Load(), b.replicatedUsed.Load()-b.ReplicatedCapacity())
	return due > 0 && b.used.Load()-due <= limit+slack(limit)
}

// evictForReplica evicts towards the capacity of the smallest replica (see SetReplicaCapacity). It
// frees up to about evictionStep bytes, and continues for as long as usage is more than 1/64 above
// that capacity. The caller must hold b.mu.
func (b *Budget) evictForReplica() {
	more, end := true, b.used.Load()-evictionStep
	for more && b.ExceedsReplicaCapacity() && (b.used.Load() >= end || b.exceedsReplicaCapacity(-slack(b.replicaCapacity.Load()))) {
		more = b.evictOne(b.now(), replicatedCaches) || b.evictOne(b.now(), replicatedSessions)
	}
	b.noVictimForReplica.Store(!more && !b.awaitsPermissionToEvict())
}

// awaitsPermissionToEvict reports whether a replicated table has evictable data, but this host is
// not allowed to evict it at the moment, as during a failover. A search that finds no victim then
// says nothing about later writes. Its result must not be kept, because a transaction cannot search
// again (see Freeze), and would be refused.
func (b *Budget) awaitsPermissionToEvict() bool {
	return slices.ContainsFunc(*b.tables.Load(), func(t *Table) bool { return !t.IfMayEvict(func() {}) && t.evictableBytes() > 0 })
}

// belongsTo reports whether the table is in class c and is currently allowed to evict.
func (t *Table) belongsTo(c evictionClass) bool {
	if c != t.class && (c != t.class+replicatedCaches || t.replicationLog == nil) {
		return false
	}
	return t.IfMayEvict(func() {})
}

// limitOf returns the limit that evictions from class c enforce: the replica capacity or the node's
// own limit.
func (b *Budget) limitOf(c evictionClass) int64 {
	if c >= replicatedCaches {
		return b.replicaCapacity.Load()
	}
	return b.limit.Load()
}
