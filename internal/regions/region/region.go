// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Settings are what a region is made from.
type Settings struct {
	Name       string
	MaxObjects int    // elements in memory; 0 keeps none, < 0 is unbounded
	MaxBytes   int64  // bytes of keys and values; ≤ 0 is unbounded
	Policy     string // "" (W-TinyLFU; lru with MaxBytes), lru, lhmlru, fifo, mru, soft; a replicated region evicts by stamp
	Attr       cache.Attributes

	UseShrinker   bool          // drop elements idle for MaxMemoryIdle, too
	MaxMemoryIdle time.Duration // < 0 is unlimited; not in replicated regions
	MaxPerShrink  int           // elements that one pass may drop for idleness; < 0 is unlimited

	// Retention is how long a replicated region keeps a tombstone that not every node is known
	// to have. 0 is LongRetention if its elements have no MaxLife, else that or DefaultRetention,
	// whichever is longer.
	Retention time.Duration

	merge.Peers

	// Quiet is for how long nothing may have been invalidated before an
	// invalidated region keeps what a peer answers: as long as a peer may go
	// on without receiving a removal. 0 is DefaultQuiet.
	Quiet time.Duration

	Budget  *store.Budget // shared by the regions of a node; may be nil
	Session bool          // the Budget evicts from other regions first

	// TakesNotices reports whether every member knows a notice of eviction from a removal
	// (notice.go). nil is never.
	TakesNotices func() bool

	// RegionAdapter makes the region a Mirror. It is given the configuration of the table to complete. A replicated mirror
	// looks for no collisions, holds no write back, and keeps its digest only on demand.
	RegionAdapter func(*store.Config)
	// Admits is asked under the lock of a key before a put in a region with tiers. It may be nil.
	Admits func(c *cache.Command, found bool) bool
	Copies *journal.Copies // shared by the regions of a node; may be nil

	// Pinned is that of store.Hooks.
	Pinned func(key string, attr *cache.Attributes) bool

	Auxiliaries []Binding    // in lookup order
	Journal     journal.Sink // nil unless the region is kept in files
	// Flushing precedes a removal of everything, which is so many keys and bytes. Its result follows it, with the stamp of the journal's record, or
	// zero if there is none. It may be nil.
	Flushing func(keys int, bytes int64) (end func(recorded cache.Stamp))

	// Join merges two versions of one key of which at least one has the form
	// cache.FormHash; nil leaves it to the larger stamp alone.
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

// DefaultQuiet is the time after which a silent link is dead, and that for
// which its regions are served nevertheless.
const DefaultQuiet = 15 * time.Second

// A Binding is one auxiliary of a region with what may pass between them.
type Binding struct {
	Name string
	Kind cache.Kind
	Aux  cache.Auxiliary
	Filters

	// MergesMembers is set for a tier that merges collections, and so needs the tombstones of members.
	MergesMembers bool
	Backing       Backing // nil unless SetBacking has bound it
}

// A Region is a named cache. Its methods may be called by many goroutines.
type Region struct {
	// New sets the fields down to timeless, and they never change.
	settings     Settings // with Retention and Quiet filled in
	mode         coherence.Mode
	hasRemote    bool         // it has a remote tier
	filterByHash bool         // a lateral has FilterRemoveByHashCode
	clock        *cache.Clock // shared by all regions of the node

	mem        *store.Table
	attrs      *store.Attributes   // of mem
	buildLayer func() *merge.Layer // makes it once; nil in a region that does not merge
	tierMerges bool                // see merge.Members
	collisions *merge.Collisions   // nil unless it merges, and is no mirror
	journal    *journalWriter      // nil unless it is kept in files

	dataset  journal.Dataset
	log      changeLog // the only auxiliary of a replicated region, if that allows writes in place
	timeless bool      // a read of an eternal element needs no clock

	layer   atomic.Pointer[merge.Layer] // nil until it is built
	flushed atomic.Pointer[cache.Stamp] // of the last removal of everything that was restored before that

	shards        [store.MaxShards]shardState
	aux           auxiliaries
	tiers         auxiliaries // those of aux that are no peers; for a Mirror
	tiered        atomic.Bool // there is one of those
	count         regionCounters
	invalidations invalidations // every put and removal adds to them, under the lock of its key
	versions      sourceVersions
	watchers      *store.Watchers // of mem
	holds         heldKeys
	refusals      merge.Refusals

	deferredCount atomic.Int64 // versions that patches hold back, in all shards
}

// regionCounters are the part of cache.Stats that the region keeps itself.
type regionCounters struct {
	auxHits, shrunk                           atomic.Uint64
	filtered, gapDrops, fills, rejected, gaps atomic.Uint64
}

// policyName is what really decides: LHMLRU keeps the order of LRU in another
// structure of Java's, and soft references do not exist in Go.
func (r *Region) policyName() string {
	switch {
	case r.mode.Replicated():
		return "stamp"
	case r.settings.Policy != "":
		return r.settings.Policy
	case r.settings.MaxBytes > 0 || r.settings.MaxObjects == 0:
		return "lru" // admission compares elements, not bytes
	}
	return "tinylfu"
}

// Name returns the region's name.
func (r *Region) Name() string { return r.settings.Name }

// Mode returns how the region is kept coherent.
func (r *Region) Mode() coherence.Mode { return r.mode }

// Settings returns what the region was made from.
func (r *Region) Settings() Settings { return r.settings }

// Table returns the region's memory, for reads and figures. Writes go through the region.
func (r *Region) Table() *store.Table { return r.mem }

// Merge returns the merge layer, which is nil in a region that does not merge. A mirror builds the layer at the first call.
func (r *Region) Merge() *merge.Layer {
	if l := r.layer.Load(); l != nil || r.buildLayer == nil {
		return l
	}
	return r.buildLayer()
}

// Built is Merge for figures and housekeeping. It returns nil while nothing has needed the layer.
func (r *Region) Built() *merge.Layer { return r.layer.Load() }

func (r *Region) members() *merge.Members {
	return &merge.Members{Layer: r.Merge(), TierMerges: r.tierMerges}
}

// Collisions returns the latest collisions, the most recent first, and the number of all since the start.
func (r *Region) Collisions() (recent []cache.Collision, total uint64) { return r.collisions.Recent() }

// Watchers returns the receivers of the region's events.
func (r *Region) Watchers() *store.Watchers { return r.watchers }

// Status returns the region as people and machines see it.
func (r *Region) Status() cache.RegionStatus {
	st := cache.RegionStatus{
		Region: r.settings.Name, Mode: r.mode.String(), Policy: r.policyName(),
		MaxObjects: r.settings.MaxObjects, Auxiliaries: []string{},
	}
	if rule := r.mem.Rule(); rule.Chosen || !rule.IsDefault() {
		st.Policy = rule.Policy.String()
	}
	for _, b := range r.aux.bindings() {
		st.Auxiliaries = append(st.Auxiliaries, b.Name)
	}
	st.Elements, st.Tombstones, st.Bytes = r.mem.Counts()
	ranges, _ := r.Built().Counts()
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
	_, s.Overwrites = r.Built().Counts()
	r.mem.AddStats(&s)
	return s
}
