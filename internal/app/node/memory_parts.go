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

// A replicaView is what an engine offers of its merge.Layer, mostly to the syncs of the mesh.
type replicaView interface {
	Each(yield func(cache.Element) bool)
	Shared(key string) (e cache.Element, ok bool)
	Common(now int64, key string) (e cache.Element, ok bool)
	Covering(key, tags string, s cache.Stamp) []cache.Element
	Evicted() uint64
	Forgot() uint64
	Unseen() uint64
	SetMerger(merge.Merger)
}

func (m *memoryEngine) Watch(room int) *store.Watcher { return m.Watchers().Watch(room) }

func (m *memoryEngine) Gone() (expired, evicted uint64) { return m.Watchers().Gone() }

func (m *memoryEngine) SampleReads() (stop func() (keys []string, weight int)) {
	return m.Table().Sampler().Start()
}

func (m *memoryEngine) SampleWrites() (stop func() (keys []string, weight int)) {
	return m.Table().WriteSampler().Start()
}
