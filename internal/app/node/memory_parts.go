// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// A tableView is what an engine offers of its store.Table. Writes go through the region.
type tableView interface {
	Size() int
	Warm(keys []string)
	Scan(now int64, from uint64, n int) (keys []string, next uint64)
	Footprints(yield func(store.Footprint) bool)
	BytesOf(key string) int64
	Memory() (data, tombstones int64)
	Expiring() int
	Evictable() int64
	MergeUse(now int64, key string, frequency uint8)
	FieldStats() (hashes int, expired uint64)
	Marked() bool
}

// The mesh asks these of the merge layer. What it asks of every region does not build one.

func (m *memoryEngine) Each(yield func(cache.Element) bool)     { m.Merge().Each(yield) }
func (m *memoryEngine) Shared(key string) (cache.Element, bool) { return m.Merge().Shared(key) }
func (m *memoryEngine) Common(now int64, key string) (cache.Element, bool) {
	return m.Merge().Common(now, key)
}
func (m *memoryEngine) Covering(key, tags string, s cache.Stamp) []cache.Element {
	return m.Built().Covering(key, tags, s)
}
func (m *memoryEngine) SetMerger(f merge.Merger) { m.Merge().SetMerger(f) }
func (m *memoryEngine) Evicted() uint64          { return m.Built().Evicted() }
func (m *memoryEngine) Unseen() uint64           { return m.Built().Unseen() }

func (m *memoryEngine) Forgot() uint64 {
	if m.digest == nil {
		return 0
	}
	return max(m.Built().Forgot(), m.Table().Forgot().Load())
}

func (m *memoryEngine) Watch(room int) *store.Watcher { return m.Watchers().Watch(room) }

func (m *memoryEngine) Gone() (expired, evicted uint64) { return m.Watchers().Gone() }

func (m *memoryEngine) SampleReads() (stop func() (keys []string, weight int)) {
	return m.Table().Sampler().Start()
}

func (m *memoryEngine) SampleWrites() (stop func() (keys []string, weight int)) {
	return m.Table().WriteSampler().Start()
}
