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

// await waits for the acknowledgements that a write of the application is to
// have. Peers hold what was written only where values are replicated, so elsewhere
// a caller that asks for any gets an error. began is that of mesh.Write.
func (m *memoryEngine) await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	if m.cached.strict != nil && removes(op) && want != cache.NoAcks {
		return m.cached.strict.settle(ctx)
	}
	if b := m.hosted.Backing(); b != nil && want != cache.NoAcks && store.Writes(op) {
		b.Await(ctx, began)
	}
	if m.cached.through() && want != cache.NoAcks && store.Writes(op) {
		if err := m.cached.written(ctx); err != nil {
			return err
		}
	}
	if m.cached.digest == nil && store.Writes(op) {
		return m.cached.checkAcks(want)
	}
	want = m.cached.acksOf(want)
	if want == cache.NoAcks || !store.Writes(op) {
		return nil
	}
	if least := leastReplicas(want); m.ackedByOrder(least) {
		return m.awaitReplicas(ctx, least)
	}
	for _, e := range m.endpoints {
		// The change is in the log by now, perhaps with others behind it:
		// waiting for these too costs next to nothing, as acks are cumulative.
		w := mesh.Write{Region: m.Region.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: m.cached.ackTimeout}
		if err := e.mesh.Supervisor().WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// ackedByOrder reports whether the copies of the order decide on so many acknowledgements. Only the mesh counts the
// peers that share the region outside it.
func (m *memoryEngine) ackedByOrder(want int) bool {
	return m.order != nil && (want <= m.order.Replicas() || !m.merges())
}

// leastReplicas is what remains to be asked of a write that every current copy has.
func leastReplicas(want cache.Acks) int {
	if want == cache.AllAcks {
		return 1
	}
	return max(int(want), 0)
}

func (m *memoryEngine) awaitReplicas(ctx context.Context, want int) error {
	if want <= m.order.Replicas() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.cached.ackTimeout)
	defer cancel()
	if have := m.order.AwaitReplicas(ctx, want); have < want {
		return fmt.Errorf("%w: %s: %d of %d other hosts hold the write", cache.ErrNotReplicated, textfmt.Region(m.Region.Name()), have, want)
	}
	return nil
}

// Awaits reports whether writes are to be acknowledged by peers or a remote tier, or, in
// a strict region, waited for until nothing serves what they replaced.
func (m *memoryEngine) Awaits() bool {
	return m.cached.strict != nil || m.cached.through() || m.cached.session || m.hosted.Backing() != nil
}

func (m *memoryEngine) AwaitSince(ctx context.Context, began int64) error {
	if m.cached.strict != nil {
		return m.cached.strict.settle(ctx)
	}
	return m.await(ctx, cache.Put, cache.RegionAcks, began)
}

func (m *memoryEngine) Acked(ctx context.Context, want int) (have int) {
	if m.cached.digest == nil {
		return 0
	}
	if m.ackedByOrder(want) {
		return m.order.AwaitReplicas(ctx, want)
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

func (m *memoryEngine) unwritable() string {
	if !m.cached.session || m.cached.acks == cache.LinkedAcks || m.cached.observed != "" {
		return ""
	}
	need := max(int(m.cached.acks), 1) // all: at least one
	for _, e := range m.endpoints {
		have := e.mesh.Roster().Replicas(m.Region.Name())
		if have < need {
			return fmt.Sprintf("too few replicas are linked: Acks=%s (%s) needs %d, and there are %d; start another node with the region, or set Acks=linked",
				m.cached.acks, m.n.local.ccf.Position(m.Region.Name(), "Acks"), need, have)
		}
	}
	return ""
}
