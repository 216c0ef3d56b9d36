// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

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
func (r *Region) WatchPartition(p *PartitionWatch) { r.partition.Store(p) }

// EndPartitionWatch ends a watch, unless another has replaced it.
func (r *Region) EndPartitionWatch(p *PartitionWatch) { r.partition.CompareAndSwap(p, nil) }

func (p *PartitionWatch) covers(s cache.Stamp) bool {
	return p.After < s.UnixMilli() && s.UnixMilli() <= p.Until
}

// findPartitionCollision is called before a foreign put or removal is merged.
func (r *Region) findPartitionCollision(c *cache.Command, w *write) {
	p := r.partition.Load()
	if p == nil || !fromPeer(c.Origin) {
		return
	}
	held := w.prev.sharedStamp()
	if !p.covers(held) || !p.covers(c.Stamp) {
		return
	}
	if held.Node == c.Stamp.Node || !c.Replaced.Before(held) {
		return // the writer knew that version
	}
	if c.Stamp == successor(held) || held == successor(c.Stamp) {
		return // one version, and the tombstone of its expiry
	}
	p.Collided(r.settings.Name, c.Key)
}
