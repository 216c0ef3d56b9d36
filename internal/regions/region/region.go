// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// Settings configures a Region.
type Settings struct {
	Name       string
	MaxObjects int   // elements in memory; 0 keeps none, < 0 is unbounded
	MaxBytes   int64 // bytes of keys and values; ≤ 0 is unbounded
	// Policy is the eviction policy: lru, lhmlru, fifo, mru or soft. The default, "", is W-TinyLFU,
	// or lru if MaxBytes is set. A replicated region ignores it, and evicts the oldest write first.
	Policy string
	Attr   cache.Attributes

	UseShrinker bool // also drop elements that have been idle for MaxMemoryIdle
	// MaxMemoryIdle is the idle time after which the shrinker evicts an element; < 0 is unlimited.
	// Replicated regions ignore it.
	MaxMemoryIdle time.Duration
	MaxPerShrink  int // idle elements that one shrinker pass may evict; < 0 is unlimited

	// Retention is how long a replicated region keeps a tombstone that some node may not have
	// received. If it is 0, the default is LongRetention for elements without a MaxLife, and
	// otherwise the longer of MaxLife and DefaultRetention.
	Retention time.Duration

	merge.Peers

	// Quiet applies to a region in invalidate mode. For this long after a key's last invalidation,
	// the region does not cache a value fetched from a peer, since that peer may not have received
	// the removal yet. It should be the longest time for which a peer can serve in that state. 0
	// means DefaultQuiet.
	Quiet time.Duration

	Budget *store.Budget // shared by the regions of a node; may be nil
	// the region holds sessions, so the Budget evicts from other regions first
	Session bool

	// Borrowed, if set, is the table of a database, which the region uses instead of a table of its own.
	// The table's limits and hooks stay those of the database. See "A borrowed table" in the package comment.
	Borrowed *store.Table
	Copies   *journal.Copies // shared by the regions of a node; may be nil

	Auxiliaries []Binding    // in lookup order
	Journal     journal.Sink // nil unless the region is kept in files
	// Flushing, if set, is called before all keys are removed, with their number and size. The
	// function it returns is called after the removal, with the stamp of the journal record, or
	// zero if there is none.
	Flushing func(keys int, bytes int64) (end func(recorded cache.Stamp))

	// Join merges two versions of a key when at least one is a hash encoded as a single string
	// (cache.FormHash). If Join is nil, the larger stamp wins.
	Join merge.Join
}

// The defaults of Settings.Retention.
const (
	DefaultRetention = 24 * time.Hour
	LongRetention    = 90 * 24 * time.Hour
)

// TierRetention returns Retention or its default. Disks and remote tiers keep tombstones for that long.
func (s *Settings) TierRetention() time.Duration {
	switch {
	case s.Retention > 0:
		return s.Retention
	case s.Attr.Eternal || s.Attr.MaxLife <= 0:
		return LongRetention
	}
	return max(s.Attr.MaxLife, DefaultRetention)
}

// DefaultQuiet is the default of Settings.Quiet. It covers the time to detect that a link is dead,
// plus the time for which regions are still served after that.
const DefaultQuiet = 15 * time.Second

// A Binding connects a region to one auxiliary, with the filters that apply between them.
type Binding struct {
	Name string
	Kind cache.Kind
	Aux  cache.Auxiliary
	Filters

	// MergesMembers is set for a tier that merges collections, and so needs the tombstones of members.
	MergesMembers bool
}

// A Region is a named cache. Its methods may be called by many goroutines.
type Region struct {
	// New sets the fields from here to log, and they never change afterwards.
	settings     Settings // with Retention and Quiet filled in
	mode         coherence.Mode
	policy       string       // the name of the eviction policy
	hasRemote    bool         // the region has a remote tier
	filterByHash bool         // a lateral has FilterRemoveByHashCode
	clock        *cache.Clock // shared by all regions of the node

	mem        *store.Table
	attrs      *store.Attributes // the attribute pool of mem
	layer      *merge.Layer      // nil unless the region is replicated
	tiered     bool              // the region has a disk or a remote tier
	tierMerges bool              // a tier merges collections, so removed members need tombstones
	collisions *merge.Collisions // nil unless the region is replicated and has its own table
	journal    *journalWriter    // nil unless the region is persisted

	dataset journal.Dataset
	// log is the change log that peers read. It is nil unless in-place writes are possible, which
	// requires it to be the only auxiliary.
	log changeLog

	shards        [store.MaxShards]shardState
	aux           auxiliaries
	count         regionCounters
	invalidations loads.Invalidations // updated by every put and removal, under the shard lock
	versions      loads.SourceVersions
	watchers      *store.Watchers // the watchers of mem
	holds         heldKeys
	refusals      merge.Refusals

	deferredCount atomic.Int64 // number of deferred changes in all shards
}

// regionCounters holds the counters of cache.Stats that are not maintained by the table or the
// merge layer.
type regionCounters struct {
	auxHits, shrunk                           atomic.Uint64
	filtered, gapDrops, fills, rejected, gaps atomic.Uint64
}

// Name returns the region's name.
func (r *Region) Name() string { return r.settings.Name }

// Mode returns how the region is kept coherent.
func (r *Region) Mode() coherence.Mode { return r.mode }

// Settings returns the region's settings, with defaults filled in.
func (r *Region) Settings() Settings { return r.settings }

// Table returns the region's table, for reads and statistics. Writes must go through the region.
func (r *Region) Table() *store.Table { return r.mem }

// Merge returns the merge layer, or nil if the region is not replicated.
func (r *Region) Merge() *merge.Layer { return r.layer }

func (r *Region) members() *merge.Members {
	return &merge.Members{Layer: r.Merge(), TierMerges: r.tierMerges}
}

// Collisions returns the latest collisions, most recent first, and the total number of collisions
// so far.
func (r *Region) Collisions() (recent []cache.Collision, total uint64) { return r.collisions.Recent() }

// Watchers returns the receivers of the region's events.
func (r *Region) Watchers() *store.Watchers { return r.watchers }

// Status returns the region's configuration, size and counters for status reports.
func (r *Region) Status() cache.RegionStatus {
	st := r.mem.Status(r.settings.Name, r.policy)
	st.Mode = r.mode.String()
	for _, b := range r.aux.bindings {
		st.Auxiliaries = append(st.Auxiliaries, b.Name)
	}
	ranges, _ := r.Merge().Counts()
	st.Tombstones += ranges
	st.Stats = r.Stats()
	st.Collisions, st.Stats.Collisions = r.collisions.Recent()
	return st
}

// Stats returns the region's counters.
func (r *Region) Stats() cache.Stats {
	c := &r.count
	s := cache.Stats{
		AuxHits: c.auxHits.Load(), Shrunk: c.shrunk.Load(),
		Filtered: c.filtered.Load(), GapDrops: c.gapDrops.Load(),
		Fills: c.fills.Load(), RejectedFills: c.rejected.Load(), Gaps: c.gaps.Load(),
	}
	s.Stale, s.Skewed = r.refusals.Counts()
	_, s.Overwrites = r.Merge().Counts()
	r.mem.AddStats(&s)
	return s
}
