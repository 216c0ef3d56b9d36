// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/cache"
	"lateral/internal/db/backing"
	"lateral/internal/storage/images"
)

// NewImage waits until the region is loaded.
func (m *memoryEngine) NewImage(ctx context.Context) (_ images.Image, caveat string, err error) {
	if err := m.n.awaitLoaded(ctx, m, m.order); err != nil {
		return nil, "", err
	}
	if b := m.hosted.Backed.Load(); b != nil && b.Stage != backing.Copying {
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
	case len(m.cached.Tiers) > 0:
		caveat = "has a remote tier; keys that are only there are left out"
	case m.Mode().Invalidated():
		caveat = "is invalidated; keys that only other nodes hold are left out"
	}
	image := m.cached.NewImage()
	image.Check = m.hosted.CheckWhole
	return image, caveat, nil
}

func (m *memoryEngine) newTierSpool() *images.Spool {
	s := images.NewSpool(m.n.local.StateDir, m.n.local.Limiter.Limit.Load(), m.n.local.Limiter.Budget)
	s.Longest = 2 * cache.MaxValue // memory shares no value with it, and has no room for them all
	return s
}
