// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/coherence"
)

// A Region is a Store with the state that a Keyspace keeps for it.
type Region struct {
	Store
	// Number counts the regions that the node has opened before it.
	Number int
	// Forwarded is that of the Backend.
	Forwarded bool
	// Ordered says that only the primary writes to it; see Turn.
	Ordered bool

	// The settings never change. They are copied here to spare each command the calls.
	memory      *Memory // may be nil
	strict      bool
	replicated  bool              // removed members must leave tombstones, and rewritten ones new versions
	invalidated bool              // peers are sent removals, not values
	defaults    *cache.Attributes // of a key without a lifetime of its own
	keptDefault *cache.Attributes // the same for a write that does not override a concurrent EXPIRE
	tiers       tiers             // of the Store; not nil while tiered
	backing     Backing           // may be nil

	// These change with the backing tier, under the exclusive gate.
	needsAcks, searchesOnMiss atomic.Bool
	tiered                    atomic.Bool // it has a disk or a remote tier
	backed                    atomic.Bool
	tierHasAllKeys            atomic.Bool // the backing tier has been given all keys

	followed         sync.Once   // see Keyspace.followWrites
	removalsFollowed sync.Once   // see Keyspace.followRemovals
	wasLoaded        atomic.Bool // it may have answered since BecameUnloaded last returned true
}

func newRegion(b Backend, number int) *Region {
	mode := coherence.Mode(b.Store.Mode())
	kept := *b.Store.Attributes()
	kept.LifeFrom = cache.OwnLife
	r := &Region{
		Store:       b.Store,
		Number:      number,
		Forwarded:   b.Forwarded,
		Ordered:     mode == coherence.Ordered,
		memory:      b.Memory,
		strict:      b.Store.Waits(),
		replicated:  mode.Replicated(),
		invalidated: mode.Invalidated(),
		defaults:    b.Store.Attributes(),
		keptDefault: &kept,
		backing:     b.Backing,
	}
	r.tiers, _ = b.Store.(tiers)
	if r.backing != nil {
		r.backing.Watch(r.readTiers)
	} else {
		r.readTiers()
	}
	return r
}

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

// probe is Get without a hit or a miss in the region's counters, where its memory allows that.
func (r *Region) probe(now int64, name string) (cache.Element, bool) {
	if r.memory != nil {
		return r.memory.Region.Table().Probe(now, name)
	}
	return r.Get(now, name)
}

func (k Key) inMemory(now int64) bool {
	_, found := k.Region.probe(now, k.Name)
	return found
}

// find reads a key from memory. For a command that writes, that is no read.
func (k Key) find(s *Session, e *cache.Element) (found bool) {
	switch {
	case s.Writing:
		*e, found = k.Region.probe(s.now, k.Name)
	case s.writeBuffer != nil && k.Region.memory != nil: // the Store would wait for the end of this transaction
		*e, found = k.Region.memory.Region.Table().Get(s.now, k.Name)
	default:
		*e, found = k.Region.Get(s.now, k.Name)
	}
	return found
}

// OftenWaits reports whether the region's settings make most commands wait for a peer or a tier. A backing tier does
// not count, because it comes and goes.
func (r *Region) OftenWaits() bool {
	return r.strict || (!r.Backed() && (r.needsAcks.Load() || r.searchesOnMiss.Load()))
}

// HasCommonVersions reports whether the stamp of a watched key is the same on every member without tiers.
func (r *Region) HasCommonVersions() bool { return r.Ordered && !r.tiered.Load() }

// CheckExtension precedes the creation of an extension (package collection), which what names in the plural.
// It fails while a member could not hold one.
func (r *Region) CheckExtension(what string) error {
	name := r.Outdated()
	if name == "" {
		return nil
	}
	return errors.New(what + " need mesh protocol 8 on every host, and " + name + " runs an earlier release; upgrade it")
}

// FieldTTLs is an argument of CheckExtension.
const FieldTTLs = "TTLs of hash fields"

// Flush sends peers the writes that an event loop has deferred.
func (r *Region) Flush() { r.Tell() }

// Ahead returns by how many ms the clock for lifetimes is ahead of the host's, which clients use.
func (r *Region) Ahead() int64 {
	if clock, ok := r.Store.(interface{ Ahead() int64 }); ok {
		return clock.Ahead()
	}
	return 0
}

// cancelled makes a call that would wait return at once.
var cancelled = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// WhyUnloaded returns nil if the region may answer clients. It does not block.
func (r *Region) WhyUnloaded() error {
	if !r.Loaded(r.Now()) {
		if err := r.AwaitLoaded(cancelled); err != nil {
			return err
		}
	}
	if !r.wasLoaded.Load() { // a store for each batch would make the loops contend
		r.wasLoaded.Store(true)
	}
	return nil
}

func (r *Region) unloaded() bool { return r.WhyUnloaded() != nil }

// BecameUnloaded reports, once for each time, that a region which may have answered clients is not
// loaded now.
func (r *Region) BecameUnloaded() bool {
	if !r.wasLoaded.Load() || !r.unloaded() {
		return false
	}
	r.wasLoaded.Store(false)
	return true
}

// Regions is a small set of regions.
type Regions []*Region

// With adds the regions that are missing, as append does.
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

// Ordered reports whether all are ordered.
func (rs Regions) Ordered() bool { return rs.All(func(r *Region) bool { return r.Ordered }) }

// AnyOrdered reports whether one is.
func (rs Regions) AnyOrdered() bool {
	return slices.ContainsFunc(rs, func(r *Region) bool { return r.Ordered })
}

// All reports whether all have a property.
func (rs Regions) All(has func(*Region) bool) bool {
	return !slices.ContainsFunc(rs, func(r *Region) bool { return !has(r) })
}

// Loaded reports whether all may answer clients.
func (rs Regions) Loaded() bool { return !slices.ContainsFunc(rs, (*Region).unloaded) }

// AwaitLoaded waits for all regions at once, so that their time limit applies once. The caller
// cancels ctx afterwards, which ends the other waits after an error.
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
