// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// A Region is a Store with the state that a Keyspace keeps for it.
type Region struct {
	Store
	// Number is the region's index in the order in which the node opened its regions.
	Number int
	// Ordered is true if only the primary writes to the region; see WritePermit.
	Ordered bool
	// Confirms is true if every request that reads the region runs on the primary, which confirms the
	// reply with its replicas; see replication.Request.Confirm.
	Confirms bool
	Exact    bool // the region has Mode=exact

	// These settings never change. They are cached here to save method calls in every command.
	memory *Memory // direct access to the region's memory, or nil
	// strict is true if a write returns only when peers have received it (Store.Waits).
	strict bool
	// linkedAcks is true if a write waits only for the linked peers; see ShareAcks.
	linkedAcks bool
	// replicated is true for Mode=replicate and Mode=ordered, where peers hold replicas. Removed
	// members must then leave tombstones, and rewritten members need new versions.
	replicated  bool
	invalidated bool              // peers are sent removals, not values
	defaults    *cache.Attributes // attributes of a key without a TTL of its own
	// keptDefault holds the default attributes for a write that must not override a concurrent
	// EXPIRE.
	keptDefault *cache.Attributes
	tiers       tiers   // the Store's tier methods; never nil while tiered is true
	backing     Backing // the region's backing tier, or nil if it can never have one

	// These fields change, under the exclusive command lock, when the backing tier is turned on or
	// off. needsAcks and searchesOnMiss cache Store.Acks and Store.Asks.
	needsAcks, searchesOnMiss atomic.Bool
	tiered                    atomic.Bool // the region has a disk or a remote tier
	backed                    atomic.Bool
	tierHasAllKeys            atomic.Bool // all keys have been copied to the backing tier

	followed         sync.Once // registers the callback that wakes blocked reads after a write
	removalsFollowed sync.Once // registers the callback that wakes blocked reads after a removal
	// wasLoaded is true if the region may have served clients since BecameUnloaded last returned
	// true.
	wasLoaded atomic.Bool
}

func newRegion(b Backend, number int) *Region {
	mode := coherence.Mode(b.Store.Mode())
	kept := *b.Store.Attributes()
	kept.LifeFrom = cache.OwnLife
	r := &Region{
		Store:       b.Store,
		Number:      number,
		Confirms:    mode == coherence.Exact && !b.LocalReads,
		Exact:       mode == coherence.Exact,
		Ordered:     mode.IsDatabase(),
		memory:      b.Memory,
		strict:      b.Store.Waits(),
		replicated:  mode.Replicated(),
		invalidated: mode.Invalidated(),
		defaults:    b.Store.Attributes(),
		keptDefault: &kept,
		backing:     b.Backing,
	}
	r.tiers, _ = b.Store.(tiers)
	if s, ok := b.Store.(interface{ AwaitsOnlyLinked() bool }); ok {
		r.linkedAcks = s.AwaitsOnlyLinked()
	}
	if r.backing != nil {
		r.backing.Watch(r.readTiers)
	} else {
		r.readTiers()
	}
	return r
}

// readTiers refreshes the cached settings that depend on the region's tiers.
func (r *Region) readTiers() {
	r.needsAcks.Store(r.Store.Acks())
	r.searchesOnMiss.Store(r.Store.Asks())
	r.tiered.Store(r.tiers != nil && r.tiers.Generation("") != 0)
	if r.backing != nil {
		backed, whole := r.backing.State()
		r.backed.Store(backed)
		r.tierHasAllKeys.Store(whole)
	}
}

// probe reads a key from memory. If the region has direct memory access, it does not count a hit or
// a miss.
func (r *Region) probe(now int64, name string) (cache.Element, bool) {
	if r.memory != nil {
		return r.memory.Table.Probe(now, name)
	}
	return r.Get(now, name)
}

// probeWithoutUse reads a key from memory. If the region has direct memory access, it counts neither
// a hit nor a use of the key.
func (r *Region) probeWithoutUse(now int64, name string) (cache.Element, bool) {
	if r.memory != nil {
		return r.memory.Table.ProbeWithoutUse(now, name)
	}
	return r.Get(now, name)
}

func (k Key) inMemory(now int64) bool {
	_, found := k.Region.probe(now, k.Name)
	return found
}

// find reads k from memory into e. Lookups by a writing command do not count as reads in the
// region's statistics.
func (k Key) find(s *Session, e *cache.Element) (found bool) {
	switch {
	case s.Writing:
		*e, found = k.Region.probe(s.now, k.Name)
	// Read the table directly, because the Store would wait for this transaction to end.
	case s.writeBuffer != nil && k.Region.memory != nil:
		*e, found = k.Region.memory.Table.Get(s.now, k.Name)
	default:
		*e, found = k.Region.Get(s.now, k.Name)
	}
	return found
}

// OftenWaits reports whether the region's settings make most commands wait for a peer or a tier. A
// backing tier is ignored, because it can be turned on and off.
func (r *Region) OftenWaits() bool {
	return r.strict || (!r.Backed() && (r.needsAcks.Load() || r.searchesOnMiss.Load()))
}

// HasCommonVersions reports whether a key has the same stamp on every host, so that WATCH can
// compare stamps across hosts. This is true for ordered regions without tiers.
func (r *Region) HasCommonVersions() bool { return r.Ordered && !r.tiered.Load() }

// Flush sends peers the writes that an event loop has deferred.
func (r *Region) Flush() { r.Tell() }

// Ahead returns how many ms the clock used for TTLs is ahead of the host's clock, which clients
// use.
func (r *Region) Ahead() int64 {
	if clock, ok := r.Store.(interface{ Ahead() int64 }); ok {
		return clock.Ahead()
	}
	return 0
}

// cancelled is an already cancelled context. Passing it makes a blocking call return at once.
var cancelled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// WhyUnloaded returns the reason why the region cannot serve clients yet, or nil if it can. It does
// not block.
func (r *Region) WhyUnloaded() error {
	if !r.Loaded(r.Now()) {
		if err := r.AwaitLoaded(cancelled); err != nil {
			return err
		}
	}
	// Check the flag before setting it: an atomic store for every batch would cause contention
	// between event loops.
	if !r.wasLoaded.Load() {
		r.wasLoaded.Store(true)
	}
	return nil
}

func (r *Region) unloaded() bool { return r.WhyUnloaded() != nil }

// BecameUnloaded reports whether the region may have served clients and is no longer loaded. It
// returns true once per such transition.
func (r *Region) BecameUnloaded() bool {
	if !r.wasLoaded.Load() || !r.unloaded() {
		return false
	}
	r.wasLoaded.Store(false)
	return true
}

// Regions is a small set of regions.
type Regions []*Region

// With appends the given regions that are not yet in the set. Like append, it may modify the
// underlying array.
func (rs Regions) With(more ...*Region) Regions {
	for _, r := range more {
		if !slices.Contains(rs, r) {
			rs = append(rs, r)
		}
	}
	return rs
}

func (rs Regions) named(name string) *Region {
	i := slices.IndexFunc(rs, func(r *Region) bool { return r.Name() == name })
	if i < 0 {
		return nil
	}
	return rs[i]
}

// Ordered reports whether all regions in the set are ordered.
func (rs Regions) Ordered() bool { return rs.All(func(r *Region) bool { return r.Ordered }) }

// AnyOrdered reports whether any region in the set is ordered.
func (rs Regions) AnyOrdered() bool {
	return slices.ContainsFunc(rs, func(r *Region) bool { return r.Ordered })
}

// All reports whether has is true for every region in the set.
func (rs Regions) All(has func(*Region) bool) bool {
	return !slices.ContainsFunc(rs, func(r *Region) bool { return !has(r) })
}

// Loaded reports whether all regions in the set can serve clients.
func (rs Regions) Loaded() bool { return !slices.ContainsFunc(rs, (*Region).unloaded) }

// AwaitLoaded waits until all regions are loaded. It waits for them concurrently, so that their
// timeouts do not add up. The caller must cancel ctx afterwards, to stop the remaining waits after
// an error.
func (rs Regions) AwaitLoaded(ctx context.Context) error {
	results := make(chan error, len(rs))
	for _, r := range rs {
		go func() { results <- r.AwaitLoaded(ctx) }()
	}
	for range rs {
		if err := <-results; err != nil {
			return err
		}
	}
	for _, r := range rs {
		r.wasLoaded.Store(true)
	}
	return context.Cause(ctx)
}
