// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/mesh"
)

// await waits for the acknowledgements that a write of the application is to
// have. Peers hold what was written only where values are replicated, so elsewhere
// a caller that asks for any gets an error. began is that of mesh.Write.
func (m *memoryEngine) await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	if m.strict != nil && removes(op) && want != cache.NoAcks {
		return m.strict.settle(ctx)
	}
	if b := m.Backing(); b != nil && want != cache.NoAcks && writes(op) {
		b.Await(ctx, began)
	}
	if m.through() && want != cache.NoAcks && writes(op) {
		if err := m.written(ctx); err != nil {
			return err
		}
	}
	if m.digest == nil && writes(op) {
		return m.checkAcks(want)
	}
	want = m.acksOf(want)
	if want == cache.NoAcks || !writes(op) {
		return nil
	}
	if least := leastReplicas(want); m.ackedByOrder(least) {
		return m.awaitReplicas(ctx, least)
	}
	for _, e := range m.endpoints {
		// The change is in the log by now, perhaps with others behind it:
		// waiting for these too costs next to nothing, as acks are cumulative.
		w := mesh.Write{Region: m.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: m.ackTimeout}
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
	ctx, cancel := context.WithTimeout(ctx, m.ackTimeout)
	defer cancel()
	if have := m.order.AwaitReplicas(ctx, want); have < want {
		return fmt.Errorf("%w: %s: %d of %d other hosts hold the write", cache.ErrNotReplicated, textfmt.Region(m.Name()), have, want)
	}
	return nil
}

// checkAcks returns an error if a caller asks for acknowledgements in a region that sends no values.
// A local region has no linked peer, so it has the acknowledgements of all of those.
func (m *memoryEngine) checkAcks(want cache.Acks) error {
	switch {
	case want == cache.RegionAcks, want == cache.NoAcks, m.digest != nil:
		return nil
	case len(m.endpoints) > 0:
		return fmt.Errorf("%w: region %s is invalidated, so peers hold no values and acknowledge none; use Mode=ordered or Mode=replicate",
			cache.ErrNotReplicated, m.Name())
	case want == cache.LinkedAcks:
		return nil
	}
	return fmt.Errorf("%w: region %s is local, so no peer can acknowledge a write; use Mode=ordered or Mode=replicate",
		cache.ErrNotReplicated, m.Name())
}

// Awaits reports whether writes are to be acknowledged by peers or a remote tier, or, in
// a strict region, waited for until nothing serves what they replaced.
func (m *memoryEngine) Awaits() bool {
	return m.strict != nil || m.through() || m.session || m.Backing() != nil
}

func (m *memoryEngine) AwaitSince(ctx context.Context, began int64) error {
	if m.strict != nil {
		return m.strict.settle(ctx)
	}
	return m.await(ctx, cache.Put, cache.RegionAcks, began)
}

func (m *memoryEngine) Acked(ctx context.Context, want int) (have int) {
	if m.digest == nil {
		return 0
	}
	if m.ackedByOrder(want) {
		return m.order.AwaitReplicas(ctx, want)
	}
	for _, e := range m.endpoints {
		have = max(have, e.mesh.Supervisor().Acked(ctx, m.Name(), e.mesh.Logged(), want))
	}
	return have
}

func (m *memoryEngine) Tell() {
	for _, e := range m.endpoints {
		e.mesh.Tell()
	}
}
