// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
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

	// MaxAbsence is how long a member without a link counts. Unless the node is Alone, tombstones
	// are kept for at least that long, since an element may have a longer lifetime than its region.
	MaxAbsence time.Duration

	// Renews reports whether this node rewrites the old elements of a writer (compat.go). nil is never.
	Renews func(writer cache.NodeID) bool

	// Stable returns up to which time (cache.Stamp.Time) every node that holds
	// the region has every change of it, 0 if that is not known of any: so far
	// removals need not be remembered. nil is always 0.
	Stable func() uint64

	// Had reports whether what was written with a stamp has been here. It is asked
	// about what a peer holds and this node does not, where the removal may be
	// forgotten (see Region.resurrects). nil is always.
	Had func(s cache.Stamp) bool

	// Unanswered returns for how long after its arrival here a removal by a peer
	// cannot have been answered there and be known to a caller of this node: with
	// acknowledgements by all, a round trip. nil is never.
	Unanswered func(writer cache.NodeID) time.Duration

	// Alone reports whether no other member holds the region, or is expected to:
	// nothing can have been missed then. nil is never.
	Alone func() bool

	// Plain reports whether a member holds the region that knows no lifetime
	// apart from the value. Then Expire writes the element as a put does. nil is
	// never.
	Plain func() bool

	// Quiet is for how long nothing may have been invalidated before an
	// invalidated region keeps what a peer answers: as long as a peer may go
	// on without receiving a removal. 0 is DefaultQuiet.
	Quiet time.Duration

	Budget  *Budget // shared by the regions of a node; may be nil
	Session bool    // the Budget evicts from other regions first

	// TakesNotices reports whether every member knows a notice of eviction from a removal
	// (notice.go). nil is never.
	TakesNotices func() bool

	// Ordered says that the callers of a replicated region give its writes one order, so that it need
	// not look for collisions (collisions.go).
	Ordered bool
	// LogTime returns the time that the log of an ordered region has reached here: no change is still to
	// come that its writer made earlier. On the primary that is now. nil is always now.
	LogTime func(now int64) int64

	Auxiliaries []Binding // in lookup order
	Journal     Journal   // nil unless the region is kept in files; see journal.go

	// Join merges two versions of one key of which at least one has the form
	// cache.FormHash; nil leaves it to the larger stamp alone. See join.go.
	Join Join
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
	Gates

	// MergesMembers is set for a tier that merges collections, and so needs the tombstones of members.
	MergesMembers bool
}

// A Region is a named cache. Its methods may be called by many goroutines.
type Region struct {
	// New sets the fields down to timeless, and they never change.
	settings     Settings // with Retention and Quiet filled in
	mode         coherence.Mode
	tiered       bool              // it has a disk or a remote tier
	tierMerges   bool              // an auxiliary has MergesMembers
	hasRemote    bool              // it has a remote tier
	spills       bool              // what memory has no room for goes to a disk
	filterByHash bool              // a lateral has FilterRemoveByHashCode
	attr         *cache.Attributes // the region's own; elements with equal ones have this pointer
	keptAttr     *cache.Attributes // attr with cache.OwnLife, for a write that keeps the lifetime
	clock        *cache.Clock      // shared by all regions of the node
	seed         uint64            // of the hashes of keys

	// digest counts the digestVersion of every entry, and every range tombstone. It changes under
	// the same lock as these. Only a replicated region uses it.
	digest Digest

	mem           *table
	allowsInPlace bool      // the settings allow the in-place path: see chooseInPlace
	log           changeLog // the only auxiliary if allowsInPlace and replicated, else nil
	timeless      bool      // a read of an eternal element needs no clock

	journal Journal // of the settings

	findsCollisions bool // it is replicated, and not Ordered

	sampler atomic.Pointer[readSampler] // nil unless SampleReads runs; beside the fields that Get reads anyway

	ranges   rangeTombstones // empty unless the region is replicated
	count    counts
	invalid  invalidations // every put and removal adds to them, under the lock of its key
	versions versions
	watchers watchers
	holds    heldKeys
	refusals refusals
	expired  expiredVersions

	collisions collisions

	// These are times of stamps, and 0 for none. They only grow, but for TakeAfter and RecordStable.
	evictedRemoval atomic.Uint64 // the newest tombstone that was evicted before all nodes had it; see resurrects
	evicted        atomic.Uint64 // see Evicted
	forgot         atomic.Uint64 // see Forgot
	memberRemoved  atomic.Uint64 // when a collection last got a tombstone
	unseen         atomic.Uint64 // see Unseen
	doubted        atomic.Uint64 // see Doubts

	expiredAt atomic.Uint64 // see ExpiredAfter

	evictedShared atomic.Bool // an element that peers may keep was evicted; Lacks clears it
	resyncDue     atomic.Bool // replicas may differ; ResyncDue clears it

	flush atomic.Pointer[Flush] // the last one, until TakeFlush

	merger atomic.Pointer[Merger] // nil if there is none

	partition atomic.Pointer[PartitionWatch] // nil unless sides are being merged

	internMu sync.RWMutex
	interned map[cache.Attributes]*cache.Attributes // guarded by internMu, at most maxInterned
}

// counts are the part of cache.Stats that the region keeps itself.
type counts struct {
	removes, auxHits, shrunk, received, stale, overwrites atomic.Uint64
	filtered, gapDrops, fills, rejected, skewed, gaps     atomic.Uint64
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

// Status returns the region as people and machines see it.
func (r *Region) Status() cache.RegionStatus {
	st := cache.RegionStatus{
		Region: r.settings.Name, Mode: r.mode.String(), Policy: r.policyName(),
		MaxObjects: r.settings.MaxObjects, Auxiliaries: []string{},
	}
	for _, b := range r.settings.Auxiliaries {
		st.Auxiliaries = append(st.Auxiliaries, b.Name)
	}
	st.Elements, st.Tombstones, st.Bytes = r.mem.size()
	st.Tombstones += int(r.ranges.count.Load())
	st.Stats = r.Stats()
	st.Collisions, st.Stats.Collisions = r.Collisions()
	return st
}

// Stats returns the region's counters.
func (r *Region) Stats() cache.Stats {
	c := &r.count
	s := cache.Stats{
		Removes: c.removes.Load(), AuxHits: c.auxHits.Load(), Shrunk: c.shrunk.Load(),
		Received: c.received.Load(), Stale: c.stale.Load(), Overwrites: c.overwrites.Load(),
		Filtered: c.filtered.Load(), GapDrops: c.gapDrops.Load(),
		Fills: c.fills.Load(), RejectedFills: c.rejected.Load(), Skewed: c.skewed.Load(), Gaps: c.gaps.Load(),
	}
	r.mem.stats(&s)
	return s
}
