// SPDX-License-Identifier: Apache-2.0

package store

// Eviction counts bytes, but the heap frees only whole pages. A small value fills the gap that an evicted value has
// left, while a large value needs pages of its own. So a full cache grows the process when large values replace small ones.

// EvictEarly makes large values evict from caches once usage is within bytes of the limit, or within an eighth
// of the caches' size if that is less. No write fails because of it.
func (b *Budget) EvictEarly(bytes int64) { b.earlyEviction.Store(bytes) }

// evictCachesEarly carries out EvictEarly. It frees at most 16 times what large values have added, so that a
// writer's wait is in proportion to its value. The caller must hold b.mu.
func (b *Budget) evictCachesEarly() {
	growth, margin := b.largeGrowth.Swap(0), b.earlyEviction.Load()
	if growth == 0 || margin == 0 {
		return
	}
	// A cache that has only the last few MiB alongside other data must keep most of them.
	var evictable int64
	for _, source := range b.sourcesOf(caches) {
		evictable += source.bytes
	}
	margin = min(margin, evictable/8)
	end := b.used.Load() - 16*growth
	for more := true; more && b.used.Load() > end && b.exceeded(margin); {
		more = b.evictOne(b.now(), caches)
	}
}
