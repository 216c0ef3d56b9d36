// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/store"
)

// A shortfall is the state of a follower whose limit was set below what its copy needs. The primary goes on with the
// former room, because it would else evict on all hosts.
type shortfall struct {
	formerRoom int64
	since      time.Time // zero while the limit is being set, and may suffice
}

// smallestCopy is the other current copy with the least room, as the primary knows it.
type smallestCopy struct {
	host string
	room int64
}

// limitCopy bounds the ordered regions to the room of the smallest copy, unless each host evicts from all of them by itself.
func (l *limiter) limitCopy() {
	l.copyRoom.Lock()
	defer l.copyRoom.Unlock()
	if l.allBacked.Load() {
		l.budget.SetCopyRoom(0)
	} else {
		l.budget.SetCopyRoom(l.smallest.Load().room)
	}
}

func (l *limiter) lacksRoom() bool {
	s := l.shortfall.Load()
	return s != nil && !s.since.IsZero()
}

// checkOrdered is check for a write to an ordered region.
func (l *limiter) checkOrdered(role store.Role) error {
	if role == store.Follower && l.lacksRoom() {
		l.refusals.Add(1)
		return cache.ErrMemory
	}
	if role == store.Follower && (!l.budget.OverCeiling(true) || l.budget.CanStore(0)) {
		return nil // the primary checks it, and its evictions take this copy below that ceiling
	}
	if err := l.check(false); err != nil {
		return err
	}
	if role == store.Independent || l.budget.AdmitCopy() {
		return nil
	}
	l.refusals.Add(1)
	return fmt.Errorf("%w on %s", cache.ErrMemory, textfmt.Host(l.smallest.Load().host))
}
