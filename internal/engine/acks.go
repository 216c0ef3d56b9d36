// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/store"
)

// removes reports whether an operation promises the application that the previous value is no
// longer served.
func removes(op cache.Op) bool {
	switch op {
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag, cache.Update:
		return true
	}
	return false
}

// Await waits until an application's write has the acknowledgements given by want. Only replicated
// regions store values on peers. In any other region, Await therefore fails if want requires a peer
// to hold the write. began is a lower bound for the time of the write, in ms (see
// supervisor.Write.Began).
func (r *Region) Await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	switch {
	case !store.Writes(op) || want == cache.NoAcks:
		return nil
	case r.Replicator != nil:
		if b := r.Local.Backing(); b != nil {
			b.Await(ctx, began)
		}
		return r.awaitReplicas(ctx, leastReplicas(want))
	case r.Cache == nil:
		return cached.CheckAcks(r.Name(), r.Mode(), want)
	// A strict region allows no stale reads, so a removal is complete only when no peer serves the
	// old value any more.
	case r.Cache.Strict != nil && removes(op):
		return r.Cache.Strict.Settle(ctx)
	case r.Cache.HasWriteThrough():
		if err := r.Cache.AwaitWriteThrough(ctx); err != nil {
			return err
		}
	}
	// A region without a digest is not replicated, so a write can only wait for the linked peers to drop
	// their copies.
	if r.Cache.Digest == nil && r.Cache.AcksOf(want) != cache.LinkedAcks {
		return cached.CheckAcks(r.Name(), r.Mode(), want)
	}
	if want = r.Cache.AcksOf(want); want == cache.NoAcks {
		return nil
	}
	return r.Cache.AwaitAcks(ctx, want, began)
}

// leastReplicas converts an Acks setting into the minimum number of replicas that must hold a
// write. A committed write is already on every in-sync replica, so AllAcks only requires that there
// is at least one.
func leastReplicas(want cache.Acks) int {
	if want == cache.AllAcks {
		return 1
	}
	return max(int(want), 0)
}

// awaitReplicas waits up to AckTimeout until at least want replicas hold this host's writes.
func (r *Region) awaitReplicas(ctx context.Context, want int) error {
	if want <= r.Replicator.Replicas() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, r.Settings.AckTimeout)
	defer cancel()
	if have := r.Replicator.AwaitReplicas(ctx, want); have < want {
		return fmt.Errorf("%w: %s: %d of %d other hosts have the write", cache.ErrNotReplicated, textfmt.Region(r.Name()), have, want)
	}
	return nil
}

// Awaits reports whether a write may have to wait after it is applied: for peers or a remote tier
// to acknowledge it or, in a strict region, until no node serves the value that it replaced.
func (r *Region) Awaits() bool {
	if r.Cache == nil {
		return r.HasTiers()
	}
	return r.Cache.Strict != nil || r.Cache.HasWriteThrough() || r.Cache.Session || r.Cache.AwaitsInvalidations
}

// AwaitSince waits until the caller's writes have the acknowledgements that the region's settings
// require. began is the node's time from just before the first of those writes. AwaitSince does not wait
// for large values that other callers wrote before that time.
func (r *Region) AwaitSince(ctx context.Context, began int64) error {
	if r.isStrict() {
		return r.Cache.Strict.Settle(ctx)
	}
	return r.Await(ctx, cache.Put, cache.RegionAcks, began)
}

// Acked waits until the given number of peers hold this node's earlier writes, or until ctx ends. It
// returns how many peers hold them. Only peers that store the region's values count.
func (r *Region) Acked(ctx context.Context, want int) int {
	switch {
	case !r.Mode().Replicated():
		return 0
	case r.Replicator != nil:
		return r.Replicator.AwaitReplicas(ctx, want)
	}
	return r.Cache.Acked(ctx, want)
}

// AckingPeers returns the number of peers that Acked can count at present.
func (r *Region) AckingPeers() int {
	switch {
	case !r.Mode().Replicated():
		return 0
	case r.Replicator != nil:
		return r.Replicator.Replicas()
	}
	return r.Cache.AckingPeers()
}
