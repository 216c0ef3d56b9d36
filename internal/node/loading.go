// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"time"

	"lateral/cache"
)

// LoadTimeout bounds how long a command waits for its region to be loaded.
const LoadTimeout = 4 * time.Second

// loadPoll is how often a waiting command checks its region.
const loadPoll = 2 * time.Millisecond

// Loaded reports whether the region may answer clients at now, a recent result of Node.Now.
// It is cheap enough for every command.
func (b *Region) Loaded(now int64) bool { return b.loaded.Load() }

// AwaitLoaded returns nil once the region may answer clients. It fails with cache.ErrLoading
// and the reason after LoadTimeout, or when ctx ends.
func (b *Region) AwaitLoaded(ctx context.Context) error {
	if b.Loaded(b.n.now()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, LoadTimeout)
	defer cancel()
	tick := time.NewTicker(loadPoll)
	defer tick.Stop()
	for {
		why := b.n.unready(b)
		if why == "" {
			b.loaded.Store(true)
			return nil
		}
		select {
		case <-tick.C:
		case <-b.n.done:
			return cache.ErrClosed
		case <-ctx.Done():
			return fmt.Errorf("%w: %s: %s", cache.ErrLoading, b.Name(), why)
		}
	}
}

// Loading reports whether a region would hold a command back now.
func (n *Node) Loading() bool {
	for _, b := range n.regions.all() {
		if n.unready(b) != "" {
			return true
		}
	}
	return false
}

// Progress returns a number that changes while regions are being loaded or handed over.
func (n *Node) Progress() (sum uint64) {
	for _, e := range n.endpoints {
		sum += e.mesh.SyncProgress()
	}
	return sum
}
