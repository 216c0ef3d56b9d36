// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"sync"
	"time"

	"lateral/cache"
)

// partitions are the latest times in which the ordered regions had more than one primary.
type partitions struct {
	mu     sync.Mutex // guards latest
	latest []cache.Partition
}

const maxPartitions = 8

// merging is mesh.Config.Merging.
func (n *Node) merging(with string, began time.Time) {
	ps, now := &n.partitions, time.Now()
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if last := len(ps.latest) - 1; last >= 0 && began.Before(ps.latest[last].Ended) { // another node of that side
		return
	}
	ps.latest = append(ps.latest, cache.Partition{With: with, Began: began, Ended: now})
	ps.latest = ps.latest[max(0, len(ps.latest)-maxPartitions):]
	n.log.Warn("a partition has ended: each side had a primary of its own, so locks and counters were per side",
		"with", with, "lasted", now.Sub(began).Round(time.Millisecond))
}

func (ps *partitions) list() []cache.Partition {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Clone(ps.latest)
}
