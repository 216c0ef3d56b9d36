// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/regions/fetch"
	"lateral/internal/regions/lease"
	"lateral/internal/regions/merge"
	"lateral/internal/regions/repair"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// tableView lists the methods of store.Table that a memoryEngine exposes by embedding. Writes must
// go through the region instead.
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

// These methods give the mesh access to the region's merge layer, which resolves conflicts between
// replicas and is created on first use. The methods that the mesh calls for every region use
// MergeIfBuilt, so that they do not create the layer.

func (m *memoryEngine) Each(yield func(cache.Element) bool)     { m.Region.Merge().Each(yield) }
func (m *memoryEngine) Shared(key string) (cache.Element, bool) { return m.Region.Merge().Shared(key) }
func (m *memoryEngine) Common(now int64, key string) (cache.Element, bool) {
	return m.Region.Merge().Common(now, key)
}
func (m *memoryEngine) Covering(key, tags string, s cache.Stamp) []cache.Element {
	return m.Region.MergeIfBuilt().Covering(key, tags, s)
}
func (m *memoryEngine) SetMerger(f merge.Merger) { m.Region.Merge().SetMerger(f) }
func (m *memoryEngine) Evicted() uint64          { return m.Region.MergeIfBuilt().Evicted() }
func (m *memoryEngine) Unseen() uint64           { return m.Region.MergeIfBuilt().Unseen() }

func (m *memoryEngine) Forgot() uint64 {
	if m.cached.Digest == nil {
		return 0
	}
	return max(m.Region.MergeIfBuilt().Forgot(), m.Region.Table().Forgot().Load())
}

func (m *memoryEngine) Watch(room int) *store.Watcher { return m.Region.Watchers().Watch(room) }

func (m *memoryEngine) Gone() (expired, evicted uint64) { return m.Region.Watchers().Gone() }

func (m *memoryEngine) SampleReads() (stop func() (keys []string, weight int)) {
	return m.Region.Table().Sampler().Start()
}

func (m *memoryEngine) SampleWrites() (stop func() (keys []string, weight int)) {
	return m.Region.Table().WriteSampler().Start()
}

// regionView lists the methods of region.Region that a memoryEngine exposes unchanged, by
// embedding.
type regionView interface {
	lease.Holder
	fetch.Toucher
	Name() string
	Asks() bool
	Len() int
	Peek(now int64, key string) (cache.Element, bool)
	Lookup(key string) (e cache.Element, shared bool)
	Generation(key string) uint64
	Expire(now int64, key string)
	Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64) (denial cache.Change, denied bool)
	DropChanges(gone func(cache.Stamp) bool) int
}

// cacheView lists the methods of cached.Region that a memoryEngine exposes unchanged, by embedding.
type cacheView interface {
	lease.Elector
	Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error)
	ScanAll(now int64, from uint64, n int) (keys []string, next uint64)
	Known(now int64, key string) cache.Known
	Gap() int
	HoldKey(ctx context.Context, key string) (release func(), err error)
	AwaitDisks(maxWait time.Duration)
	ExportDisks(to journal.Output) error
}

// Get answers a get from a Lateral or Java peer.
func (m *memoryEngine) Get(now int64, key string) (cache.Element, bool) {
	return m.cached.GetForPeer(now, key)
}

// The mesh's protocols look for these methods with type assertions, and silently skip a region that
// lacks one. This declaration turns a missing method into a compile error.
var _ interface {
	mesh.SessionRegion
	repair.PersistentRegion
	survey.KeyInspector
	fetch.Common
	fetch.UseMerger
	Forgot() uint64
	Unseen() uint64
	Covering(key, tags string, s cache.Stamp) []cache.Element
} = (*memoryEngine)(nil)
