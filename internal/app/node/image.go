// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/cache"
	"lateral/internal/db/backing"
)

// NewImage waits until the region is loaded.
func (m *memoryEngine) NewImage(ctx context.Context) (_ Image, caveat string, err error) {
	if err := m.n.awaitLoaded(ctx, m, m.order); err != nil {
		return nil, "", err
	}
	if b := m.hosted.backing.Load(); b != nil && b.stage != backing.Copying {
		image, err := b.NewImage(ctx, m.newTierSpool())
		if err != nil {
			return nil, "", err
		}
		return image, "", nil
	}
	status := m.Status()
	switch {
	case status.Incomplete != "":
		caveat = "may lack keys: " + status.Incomplete
	case len(m.cached.tiers) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case m.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	image := m.cached.newImage()
	image.check = m.hosted.checkWhole
	return image, caveat, nil
}

func (m *memoryEngine) newTierSpool() *spool {
	s := newSpool(m.n.local.stateDir, m.n.local.limiter.limit.Load(), m.n.local.limiter.budget)
	s.longest = 2 * cache.MaxValue // memory shares no value with it, and has no room for them all
	return s
}
