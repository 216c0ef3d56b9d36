// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"fmt"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db"
	"lateral/internal/db/localdb"
	"lateral/internal/db/membership"
	"lateral/internal/db/replication"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/store"
)

// A Region is one region of a node. Its methods may be called concurrently. Its exported fields do not
// change once the region is open.
type Region struct {
	tableView
	Keys *journal.Dataset

	// A region is either a database or a cache region, so one of these two is nil.
	Local *localdb.Database
	Cache *cached.Region

	Replica Replica
	Gate    cached.Gate

	Process    *nodeenv.Process
	Settings   *ccf.Region
	Replicator *replication.Replicator // nil unless the region is ordered
	Hosts      *membership.List        // nil on a node without databases
	Files      *persist.Store          // nil unless the region is stored in the data files

	// IsPassedThrough reports whether the source of a live import has the keys instead. It is nil for a cache region.
	IsPassedThrough func() bool

	Exact bool // see exact.go
	// Upgrading holds why an exact region waits for the files of an earlier release, or "".
	Upgrading atomic.Pointer[string]

	modeChange modeChange
	modeNotes  modeNotes

	fronted      atomic.Bool // see Fronted
	passedGate   atomic.Bool // the region is a database, and Gate has opened
	heldByImport atomic.Bool // clients are refused while an import runs
}

// tableView lists the methods of store.Table that a Region exposes by embedding. Writes must
// go through the region instead.
type tableView interface {
	Scan(now int64, from uint64, n int) (keys []string, next uint64)
	Footprints(yield func(store.Footprint) bool)
	BytesOf(key string) int64
	Memory() (data, tombstones int64)
	Expiring() int
	Evictable() int64
	FieldStats() (hashes int, expired uint64)
	Marked() bool
}

// Connect completes a region whose Local or Cache has been opened.
func (r *Region) Connect() {
	if r.Cache != nil {
		r.Keys = r.Cache.Region.Dataset()
	} else {
		r.Keys, r.Local.Commands = r.Local.Keys, primaryRegion{r}
	}
	r.tableView, r.Replica.Region = r.Keys.Table, r
	if r.Mode().Replicated() {
		r.Gate.CloseUntilLoaded(r.Name())
	}
}

func (r *Region) Name() string { return r.Settings.Name }

// Len counts the elements in memory, including expired ones that have not been deleted yet.
func (r *Region) Len() int { return r.Keys.Table.Len() }

// Asks reports whether the region looks in its tiers or peers after a miss in memory.
func (r *Region) Asks() bool {
	if r.Cache != nil {
		return r.Cache.Region.Asks()
	}
	return r.HasTiers()
}

// HasTiers reports whether a key that is not in memory may be on a disk or a remote server.
func (r *Region) HasTiers() bool {
	if r.Cache != nil {
		return len(r.Cache.Disks)+len(r.Cache.Tiers) > 0
	}
	return r.Local.Backing() != nil
}

// Peek returns a live element from this node's memory. It does not count as an access, and does not
// wait for the region to be loaded.
func (r *Region) Peek(now int64, key string) (cache.Element, bool) {
	return r.Keys.Table.PeekLive(now, key)
}

// ScanAll returns about n keys from memory and the disk tiers, and the next cursor.
func (r *Region) ScanAll(now int64, from uint64, n int) (keys []string, next uint64) {
	if r.Cache != nil {
		return r.Cache.ScanAll(now, from, n)
	}
	return r.Scan(now, from, n)
}

// Generation returns a counter for use as cache.Command.SeenGeneration. It grows with every change of the
// key, whether or not the key is in memory. It is 0 in a region without tiers.
func (r *Region) Generation(key string) uint64 {
	if r.Cache != nil {
		return r.Cache.Region.Generation(key)
	}
	return r.Local.DB.Generation(key)
}

// Warm prefetches the memory that Get and Do will access for the given keys.
func (r *Region) Warm(keys []string) { r.Keys.Table.Warm(keys) }

// Tell sends peers the writes that were buffered because cache.Command.More was set.
func (r *Region) Tell() {
	for _, e := range r.Gate.Endpoints {
		e.Net.Mesh.Tell()
	}
}

// AllowsDirectReads reports whether the caller may read the table while the region is loaded, and write
// to it while the region is also writable. Otherwise every access needs the Region's checks.
func (r *Region) AllowsDirectReads() bool { return r.Cache == nil || r.Cache.AllowsDirectReads() }

// Writable reports whether the region accepts writes from the application.
func (r *Region) Writable() bool {
	if r.Cache != nil {
		return r.Cache.Writable()
	}
	return !r.Process.Closed.Load()
}

// Database returns the storage engine of a database, or nil for a cache region.
func (r *Region) Database() *db.DB {
	if r.Local == nil {
		return nil
	}
	return r.Local.DB
}

// Watch returns a watcher of the region's events. room is the capacity of its queue.
func (r *Region) Watch(room int) (*store.Watcher, error) {
	if room < 1 || room > store.MaxWatch {
		return nil, fmt.Errorf("watch region %s: a buffer of %d events; it must be 1 to %d", r.Name(), room, store.MaxWatch)
	}
	return r.Keys.Table.Watchers().Watch(room), nil
}

// Mode returns the region's mode. It reports an exact region as ordered.
func (r *Region) Mode() coherence.Mode {
	switch {
	case r.Replicator != nil:
		return coherence.Ordered
	case r.Cache != nil:
		return r.Cache.Region.Mode()
	}
	return coherence.Local
}

// Attributes returns the default attributes, for elements that are put without their own.
func (r *Region) Attributes() *cache.Attributes { return &r.Settings.Attr }

// Persists reports whether the region is stored in the data files.
func (r *Region) Persists() bool { return r.Files != nil }

// Fronted records that a client listener, such as the Redis server, serves the region. The
// listener then logs evictions itself.
func (r *Region) Fronted() { r.fronted.Store(true) }

// IsFronted reports whether Fronted has been called.
func (r *Region) IsFronted() bool { return r.fronted.Load() }

// Timeless reports whether reads can do without the current time. Besides expiry, the time is
// needed to check the lease of a strict region, and to decide whether memory must be bypassed
// during a network outage.
func (r *Region) Timeless() bool {
	return r.Keys.Table.ReadsNeedNoClock(r.Settings.UseShrinker) && r.AllowsDirectReads()
}

// SetMerger sets the function that merges concurrent writes to one key. A database has no such writes.
func (r *Region) SetMerger(f merge.Merger) {
	if r.Cache != nil {
		r.Cache.Region.Merge().SetMerger(f)
	}
}

func (r *Region) isStrict() bool { return r.Cache != nil && r.Cache.Strict != nil }
