// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"

	"lateral/cache"
	"lateral/internal/mesh"
)

// await waits for the acknowledgements that a write of the application is to
// have. Peers hold what was written only where values are replicated, so elsewhere
// there is nothing to wait for. began is that of mesh.Write.
func (m *memoryEngine) await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	if m.strict != nil && removes(op) && want != cache.NoAcks {
		return m.strict.settle(ctx)
	}
	if m.through() && want != cache.NoAcks && writes(op) {
		if err := m.written(ctx); err != nil {
			return err
		}
	}
	want = m.acksOf(want)
	if want == cache.NoAcks || m.digest == nil || !writes(op) {
		return nil
	}
	for _, e := range m.endpoints {
		// The change is in the log by now, perhaps with others behind it:
		// waiting for these too costs next to nothing, as acks are cumulative.
		w := mesh.Write{Region: m.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: m.ackTimeout}
		if err := e.mesh.WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// Awaits reports whether writes are to be acknowledged by peers or a remote tier, or, in
// a strict region, waited for until nothing serves what they replaced.
func (m *memoryEngine) Awaits() bool {
	return m.strict != nil || m.through() || m.session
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
	for _, e := range m.endpoints {
		have = max(have, e.mesh.Acked(ctx, m.Name(), e.mesh.Logged(), want))
	}
	return have
}

func (m *memoryEngine) Tell() {
	for _, e := range m.endpoints {
		e.mesh.Tell()
	}
}
