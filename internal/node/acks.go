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
func (b *Region) await(ctx context.Context, op cache.Op, want cache.Acks, began int64) error {
	if b.strict != nil && removes(op) && want != cache.NoAcks {
		return b.strict.settle(ctx)
	}
	if b.through() && want != cache.NoAcks && writes(op) {
		if err := b.written(ctx); err != nil {
			return err
		}
	}
	want = b.acksOf(want)
	if want == cache.NoAcks || b.digest == nil || !writes(op) {
		return nil
	}
	for _, e := range b.endpoints {
		// The change is in the log by now, perhaps with others behind it:
		// waiting for these too costs next to nothing, as acks are cumulative.
		w := mesh.Write{Region: b.Name(), Change: e.mesh.Logged(), Want: want, Began: began, Timeout: b.ackTimeout}
		if err := e.mesh.WaitWrite(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// Awaits reports whether writes are to be acknowledged by peers or a remote tier, or, in
// a strict region, waited for until nothing serves what they replaced.
func (b *Region) Awaits() bool {
	return b.strict != nil || b.through() || b.acks != cache.NoAcks && b.digest != nil
}

// Await waits until what was written on this node before is acknowledged as the
// region's settings say.
func (b *Region) Await(ctx context.Context) error { return b.AwaitSince(ctx, 0) }

// AwaitSince is Await for a caller whose writes were made at or after a time (ms of Node.Now). It
// does not wait for large values that were written before.
func (b *Region) AwaitSince(ctx context.Context, began int64) error {
	if b.strict != nil {
		return b.strict.settle(ctx)
	}
	return b.await(ctx, cache.Put, cache.RegionAcks, began)
}

// Acked waits until what was written on this node before is acknowledged by want peers
// that hold the region's values, or ctx ends, and returns how many have it.
func (b *Region) Acked(ctx context.Context, want int) (have int) {
	if b.exact != nil {
		return b.exact.acked()
	}
	if b.digest == nil {
		return 0
	}
	for _, e := range b.endpoints {
		have = max(have, e.mesh.Acked(ctx, b.Name(), e.mesh.Logged(), want))
	}
	return have
}

// Tell has peers be sent what was written with more to follow.
func (b *Region) Tell() {
	for _, e := range b.endpoints {
		e.mesh.Tell()
	}
}
