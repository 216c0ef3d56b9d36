// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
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

	// RegionAdapter, if set, makes the region an adapter for a database; see the type
	// RegionAdapter. It is called to adjust the table's configuration. A replicated adapter detects
	// no collisions, defers no writes, and maintains its digest only on demand.
	RegionAdapter func(*store.Config)
	// Admits, if set, can veto a put in a region with tiers. It is called under the shard lock.
	Admits func(c *cache.Command, found bool) bool
	Copies *journal.Copies // shared by the regions of a node; may be nil

	// Pinned reports whether an element is protected from eviction; see store.Hooks.Pinned.
	Pinned func(key string, attr *cache.Attributes) bool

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
	Backing       Backing // set only on the binding created by SetBacking
}

// A Region is a named cache. Its methods may be called by many goroutines.
type Region struct {
	// New sets the fields from here to timeless, and they never change afterwards.
	settings     Settings // with Retention and Quiet filled in
	mode         coherence.Mode
	hasRemote    bool         // the region has a remote tier
	filterByHash bool         // a lateral has FilterRemoveByHashCode
	clock        *cache.Clock // shared by all regions of the node

	mem   *store.Table
	attrs *store.Attributes // the attribute pool of mem
	// builds the merge layer on its first call; nil unless the region is replicated
	buildLayer func() *merge.Layer
	tierMerges bool              // a tier merges collections, so removed members need tombstones
	collisions *merge.Collisions // nil unless the region is replicated and not a RegionAdapter
	journal    *journalWriter    // nil unless the region is persisted

	dataset journal.Dataset
	// log is the change log that peers read. It is nil unless in-place writes are possible, which
	// requires it to be the only auxiliary.
	log      changeLog
	timeless bool // a read of an eternal element needs no clock

	layer atomic.Pointer[merge.Layer] // nil until it is built
	// stamp of the last RemoveAll that was restored from files before the merge layer was built
	flushed atomic.Pointer[cache.Stamp]

	shards        [store.MaxShards]shardState
	aux           auxiliaries
	tiers         auxiliaries // the auxiliaries other than peers; used by RegionAdapter
	tiered        atomic.Bool // tiers is not empty
	count         regionCounters
	invalidations invalidations // updated by every put and removal, under the shard lock
	versions      sourceVersions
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

// policyName returns the name of the eviction policy in effect. The JCS policies "lhmlru" and
// "soft" are returned as configured, but behave as LRU: LHMLRU is LRU in another Java data
// structure, and Go has no soft references.
func (r *Region) policyName() string {
	switch {
	case r.mode.Replicated():
		return "stamp"
	case r.settings.Policy != "":
		return r.settings.Policy
	case r.settings.MaxBytes > 0 || r.settings.MaxObjects == 0:
		// TinyLFU admission compares elements one for one and ignores their sizes.
		return "lru"
	}
	return "tinylfu"
}

// Name returns the region's name.
func (r *Region) Name() string { return r.settings.Name }

// Mode returns how the region is kept coherent.
func (r *Region) Mode() coherence.Mode { return r.mode }

// Settings returns the region's settings, with defaults filled in.
func (r *Region) Settings() Settings { return r.settings }

// Table returns the region's table, for reads and statistics. Writes must go through the region.
func (r *Region) Table() *store.Table { return r.mem }

// Merge returns the merge layer, or nil if the region is not replicated. A region adapter builds
// the layer on the first call.
func (r *Region) Merge() *merge.Layer {
	if l := r.layer.Load(); l != nil || r.buildLayer == nil {
		return l
	}
	return r.buildLayer()
}

// MergeIfBuilt returns the merge layer if it has been built, and otherwise nil. Statistics and
// housekeeping use it to avoid building the layer.
func (r *Region) MergeIfBuilt() *merge.Layer { return r.layer.Load() }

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
	st := cache.RegionStatus{
		Region: r.settings.Name, Mode: r.mode.String(), Policy: r.policyName(),
		MaxObjects: r.settings.MaxObjects, Auxiliaries: []string{},
	}
	if rule := r.mem.ChosenRule(); rule.IsConfigured() {
		st.Policy = rule.Policy.String()
	}
	for _, b := range r.aux.bindings() {
		st.Auxiliaries = append(st.Auxiliaries, b.Name)
	}
	st.Elements, st.Tombstones, st.Bytes = r.mem.Counts()
	ranges, _ := r.MergeIfBuilt().Counts()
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
	_, s.Overwrites = r.MergeIfBuilt().Counts()
	r.mem.AddStats(&s)
	return s
}
