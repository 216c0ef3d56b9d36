// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/storage/remote"
)

// Backing returns the remote tier that has all keys of the region, or nil.
func (m *memoryEngine) Backing() *remote.Tier {
	for _, t := range m.tiers {
		if t.Backs() {
			return t.Tier
		}
	}
	return nil
}

// tierOwner is the remote.Owner of a region.
type tierOwner struct{ *memoryEngine }

func (o tierOwner) Term() context.Context {
	term := o.order.Enter()
	if term == nil {
		return nil
	}
	o.order.Leave()
	return term.Context()
}

var errNoLease = errors.New("this host is no current copy")

func (o tierOwner) AwaitCommit(ctx context.Context) error {
	err := o.order.AwaitRead(ctx, o.order.UncommittedAny())
	if err == nil && !o.order.Current() {
		return errNoLease
	}
	return err
}

func (o tierOwner) Outdate(key string, version cache.Stamp) {
	entered := o.order.Join()
	if entered {
		defer o.order.Leave()
		o.db.Outdate(o.n.now(), key, version)
	}
}

func (o tierOwner) Entries(yield func(cache.Element) bool) { o.Each(yield) }

// removalsKeptFor is how long a copy keeps the tombstones that it would have to write as the next primary. It
// outlasts a takeover.
const removalsKeptFor = time.Minute

// backedStable is region.Settings.Stable for a region with a backing tier.
func (m *memoryEngine) backedStable() uint64 {
	kept := cache.StampAt(removalsKeptFor.Milliseconds(), 0).Time
	return max(m.endpoints[0].orderedStable(), kept) - kept
}
