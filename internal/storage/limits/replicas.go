// SPDX-License-Identifier: Apache-2.0

package limits

import (
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// A Shortfall is the state of a replica whose memory limit has been lowered below what its data
// needs. The primary evicts on all hosts to fit the smallest replica. So that lowering one host's
// limit does not delete keys everywhere, the primary keeps using this replica's former capacity.
type Shortfall struct {
	FormerRoom int64
	// Since is when the shortfall was confirmed. It is zero while the new limit is being applied
	// and may still turn out to suffice.
	Since time.Time
}

// SmallestReplica describes the in-sync replica with the least capacity, other than this host, as
// known to the primary.
type SmallestReplica struct {
	Host string
	Room int64
}

// LimitToSmallestReplica limits the databases to the capacity of the smallest replica. It lifts that limit if
// all databases have a backing tier, because each host then evicts on its own.
func (l *Limiter) LimitToSmallestReplica() {
	l.replicaLimitMu.Lock()
	defer l.replicaLimitMu.Unlock()
	if l.AllBacked.Load() {
		l.Budget.SetReplicaCapacity(0)
	} else {
		l.Budget.SetReplicaCapacity(l.Smallest.Load().Room)
	}
}

// HasShortfall reports whether this host's limit has been found too low for the data that it
// replicates.
func (l *Limiter) HasShortfall() bool {
	s := l.Shortfall.Load()
	return s != nil && !s.Since.IsZero()
}

// CheckDatabaseWrite returns an error wrapping cache.ErrMemory if a write to a database must be refused
// for lack of memory. role is this host's role for that database.
func (l *Limiter) CheckDatabaseWrite(role store.Role) error {
	if role == store.Replica && l.HasShortfall() {
		l.Refusals.Add(1)
		return cache.ErrMemory
	}
	if role == store.Replica && (!l.Budget.OverCeiling(true) || l.Budget.CanStore(0)) {
		return nil // the primary checks the write, and its evictions will free memory here
	}
	if err := l.Check(false); err != nil {
		return err
	}
	if role == store.Independent || l.Budget.AdmitForReplica() {
		return nil
	}
	l.Refusals.Add(1)
	return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(l.Smallest.Load().Host))
}
