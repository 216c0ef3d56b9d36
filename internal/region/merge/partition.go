// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/store"
)

// A PartitionWatch finds the keys that both sides of a partition have written, while they are merged.
// Each side had one writer, so these are the keys of which two writers have made a version in that
// time. The in-place path needs no check: what it applies follows the version held here.
type PartitionWatch struct {
	After, Until int64 // ms since 1970: the partition began after the one, and lasted until the other

	// Collided may be called several times for a key. It runs under a shard's lock, and must not block,
	// call the region or keep the key.
	Collided func(region, key string)
}

// WatchPartition replaces the region's watch.
func (l *Layer) WatchPartition(p *PartitionWatch) {
	if l == nil {
		return
	}
	l.partition.Store(p)
}

// EndPartitionWatch ends a watch, unless another has replaced it.
func (l *Layer) EndPartitionWatch(p *PartitionWatch) {
	if l == nil {
		return
	}
	l.partition.CompareAndSwap(p, nil)
}

func (p *PartitionWatch) covers(s cache.Stamp) bool {
	return p.After < s.UnixMilli() && s.UnixMilli() <= p.Until
}

// findPartitionCollision is called before a foreign put or removal is merged.
func (l *Layer) findPartitionCollision(c *cache.Command, w *store.Write) {
	p := l.partition.Load()
	if p == nil || !FromPeer(c.Origin) {
		return
	}
	held := w.Prev.SharedStamp()
	if !p.covers(held) || !p.covers(c.Stamp) {
		return
	}
	if held.Node == c.Stamp.Node || !c.Replaced.Before(held) {
		return // the writer knew that version
	}
	if c.Stamp == Successor(held) || held == Successor(c.Stamp) {
		return // one version, and the tombstone of its expiry
	}
	p.Collided(l.region, c.Key)
}
