// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/store"
)

// Await waits until an application's write has the acknowledgements given by want. Only replicated
// regions store values on peers. In any other region, Await therefore fails if want requires a peer
// to hold the write. began is a lower bound for the time of the write, in ms (see
// mesh.Write.Began).
func (m *memoryEngine) Await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	// A strict region allows no stale reads, so a removal is complete only when no peer serves the
	// old value any more.
	if m.cached.Strict != nil && removes(op) && want != cache.NoAcks {
		return m.cached.Strict.Settle(ctx)
	}
	// Wait for the backing tier, and then for the remote tiers that write through.
	if b := m.localDB.Backing(); b != nil && want != cache.NoAcks && store.Writes(op) {
		b.Await(ctx, began)
	}
	if m.cached.HasWriteThrough() && want != cache.NoAcks && store.Writes(op) {
		if err := m.cached.AwaitWriteThrough(ctx); err != nil {
			return err
		}
	}
	if !store.Writes(op) {
		return nil
	}
	// A region without a digest is not replicated, so a write can only wait for the linked peers to drop
	// their copies.
	if m.cached.Digest == nil && m.cached.AcksOf(want) != cache.LinkedAcks {
		return m.cached.CheckAcks(want)
	}
	want = m.cached.AcksOf(want)
	if want == cache.NoAcks {
		return nil
	}
	if least := leastReplicas(want); m.ackedByReplicas(least) {
		return m.awaitReplicas(ctx, least)
	}
	for _, e := range m.endpoints {
		// The write is already in the mesh's change log, but its position is not known here. Wait
		// for the end of the log instead. That costs almost nothing more, because acknowledgements
		// are cumulative.
		w := mesh.Write{Region: m.Region.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: m.cached.AckTimeout}
		if err := e.mesh.Supervisor().WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// ackedByReplicas reports whether the database's replicator, rather than the mesh, should wait for
// the given number of acknowledgements. The mesh is used for a database only if there are too few
// replicas, and there are also peers outside the primary's log (see hasMergingPeer), which only the
// mesh can count.
func (m *memoryEngine) ackedByReplicas(want int) bool {
	return m.replicator != nil && (want <= m.replicator.Replicas() || !m.hasMergingPeer())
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
func (m *memoryEngine) awaitReplicas(ctx context.Context, want int) error {
	if want <= m.replicator.Replicas() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cached.AckTimeout)
	defer cancel()
	if have := m.replicator.AwaitReplicas(ctx, want); have < want {
		return fmt.Errorf("%w: %s: %d of %d other hosts have the write", cache.ErrNotReplicated, textfmt.Region(m.Region.Name()), have, want)
	}
	return nil
}

// Awaits reports whether a write may have to wait after it is applied: for peers or a remote tier
// to acknowledge it or, in a strict region, until no node serves the value that it replaced.
func (m *memoryEngine) Awaits() bool {
	return m.cached.Strict != nil || m.cached.HasWriteThrough() || m.cached.Session || m.cached.AwaitsInvalidations || m.localDB.Backing() != nil
}

func (m *memoryEngine) AwaitSince(ctx context.Context, began int64) error {
	if m.cached.Strict != nil {
		return m.cached.Strict.Settle(ctx)
	}
	return m.Await(ctx, cache.Put, cache.RegionAcks, began)
}

func (m *memoryEngine) Acked(ctx context.Context, want int) (have int) {
	if m.cached.Digest == nil {
		return 0
	}
	if m.ackedByReplicas(want) {
		return m.replicator.AwaitReplicas(ctx, want)
	}
	for _, e := range m.endpoints {
		have = max(have, e.mesh.Supervisor().Acked(ctx, m.Region.Name(), e.mesh.Logged(), want))
	}
	return have
}

func (m *memoryEngine) AckingPeers() (n int) {
	if m.cached.Digest == nil {
		return 0
	}
	if m.replicator != nil {
		return m.replicator.Replicas()
	}
	for _, e := range m.endpoints {
		n = max(n, e.mesh.Supervisor().AckingPeers(m.Region.Name()))
	}
	return n
}

func (m *memoryEngine) Tell() {
	for _, e := range m.endpoints {
		e.mesh.Tell()
	}
}

// Unwritable returns an explanation if fewer replicas are connected than the region's Acks setting
// requires, so that every write would fail. Otherwise it returns "".
func (m *memoryEngine) Unwritable() string {
	if !m.cached.Session || m.cached.Acks == cache.LinkedAcks || m.cached.Observed != "" {
		return ""
	}
	need := max(int(m.cached.Acks), 1) // Acks=all requires at least one replica.
	for _, e := range m.endpoints {
		have := e.mesh.MemberList().Replicas(m.Region.Name())
		if have < need {
			return fmt.Sprintf("too few replicas are linked: Acks=%s (%s) needs %d, and there are %d; start another node with the region, or set Acks=linked",
				m.cached.Acks, m.n.local.CCF.Position(m.Region.Name(), "Acks"), need, have)
		}
	}
	return ""
}
