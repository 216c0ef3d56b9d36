// SPDX-License-Identifier: Apache-2.0

package limits

import (
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// A Shortfall is the state of a follower whose limit was set below what its copy needs. The primary goes on with the
// former room, because it would else evict on all hosts.
type Shortfall struct {
	FormerRoom int64
	Since      time.Time // zero while the limit is being set, and may suffice
}

// SmallestCopy is the other current copy with the least room, as the primary knows it.
type SmallestCopy struct {
	Host string
	Room int64
}

// LimitCopy bounds the ordered regions to the room of the smallest copy, unless each host evicts from all of them by itself.
func (l *Limiter) LimitCopy() {
	l.replicaLimitMu.Lock()
	defer l.replicaLimitMu.Unlock()
	if l.AllBacked.Load() {
		l.Budget.SetCopyRoom(0)
	} else {
		l.Budget.SetCopyRoom(l.Smallest.Load().Room)
	}
}

func (l *Limiter) LacksRoom() bool {
	s := l.Shortfall.Load()
	return s != nil && !s.Since.IsZero()
}

// CheckOrdered is check for a write to an ordered region.
func (l *Limiter) CheckOrdered(role store.Role) error {
	if role == store.Replica && l.LacksRoom() {
		l.Refusals.Add(1)
		return cache.ErrMemory
	}
	if role == store.Replica && (!l.Budget.OverCeiling(true) || l.Budget.CanStore(0)) {
		return nil // the primary checks it, and its evictions take this copy below that ceiling
	}
	if err := l.Check(false); err != nil {
		return err
	}
	if role == store.Independent || l.Budget.AdmitCopy() {
		return nil
	}
	l.Refusals.Add(1)
	return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(l.Smallest.Load().Host))
}
