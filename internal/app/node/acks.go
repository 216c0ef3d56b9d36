// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/store"
)

// Await waits for the acknowledgements that a write of the application is to
// have. Peers hold what was written only where values are replicated, so elsewhere
// a caller that asks for any gets an error. began is that of mesh.Write.
func (m *memoryEngine) Await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	if m.cached.Strict != nil && removes(op) && want != cache.NoAcks {
		return m.cached.Strict.Settle(ctx)
	}
	if b := m.localDB.Backing(); b != nil && want != cache.NoAcks && store.Writes(op) {
		b.Await(ctx, began)
	}
	if m.cached.Through() && want != cache.NoAcks && store.Writes(op) {
		if err := m.cached.Written(ctx); err != nil {
			return err
		}
	}
	if m.cached.Digest == nil && store.Writes(op) {
		return m.cached.CheckAcks(want)
	}
	want = m.cached.AcksOf(want)
	if want == cache.NoAcks || !store.Writes(op) {
		return nil
	}
	if least := leastReplicas(want); m.ackedByReplicas(least) {
		return m.awaitReplicas(ctx, least)
	}
	for _, e := range m.endpoints {
		// The change is in the log by now, perhaps with others behind it:
		// waiting for these too costs next to nothing, as acks are cumulative.
		w := mesh.Write{Region: m.Region.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: m.cached.AckTimeout}
		if err := e.mesh.Supervisor().WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// ackedByReplicas reports whether the copies of the order decide on so many acknowledgements. Only the mesh counts the
// peers that share the region outside it.
func (m *memoryEngine) ackedByReplicas(want int) bool {
	return m.replicator != nil && (want <= m.replicator.Replicas() || !m.hasMergingPeer())
}

// leastReplicas is what remains to be asked of a write that every current copy has.
func leastReplicas(want cache.Acks) int {
	if want == cache.AllAcks {
		return 1
	}
	return max(int(want), 0)
}

func (m *memoryEngine) awaitReplicas(ctx context.Context, want int) error {
	if want <= m.replicator.Replicas() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cached.AckTimeout)
	defer cancel()
	if have := m.replicator.AwaitReplicas(ctx, want); have < want {
		return fmt.Errorf("%w: %s: %d of %d other hosts hold the write", cache.ErrNotReplicated, textfmt.Region(m.Region.Name()), have, want)
	}
	return nil
}

// Awaits reports whether writes are to be acknowledged by peers or a remote tier, or, in
// a strict region, waited for until nothing serves what they replaced.
func (m *memoryEngine) Awaits() bool {
	return m.cached.Strict != nil || m.cached.Through() || m.cached.Session || m.localDB.Backing() != nil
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

func (m *memoryEngine) Tell() {
	for _, e := range m.endpoints {
		e.mesh.Tell()
	}
}

func (m *memoryEngine) Unwritable() string {
	if !m.cached.Session || m.cached.Acks == cache.LinkedAcks || m.cached.Observed != "" {
		return ""
	}
	need := max(int(m.cached.Acks), 1) // all: at least one
	for _, e := range m.endpoints {
		have := e.mesh.MemberList().Replicas(m.Region.Name())
		if have < need {
			return fmt.Sprintf("too few replicas are linked: Acks=%s (%s) needs %d, and there are %d; start another node with the region, or set Acks=linked",
				m.cached.Acks, m.n.local.CCF.Position(m.Region.Name(), "Acks"), need, have)
		}
	}
	return ""
}
