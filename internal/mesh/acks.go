// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/mutant"
)

func (a *ackers) wait() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.news == nil {
		a.news = make(chan struct{})
	}
	return a.news
}

// WaitAcks waits until enough linked peers that replicate the region have acknowledged a
// change of this endpoint's log; want says how many that is. An acknowledgement means that the
// peer has the change or something newer. WaitAcks fails with cache.ErrNotReplicated: at once
// if too few such peers are linked, otherwise when ctx ends.
func (m *Mesh) WaitAcks(ctx context.Context, region string, change uint64, want cache.Acks) error {
	m.ackers.waiting.Add(1)
	defer m.ackers.waiting.Add(-1)
	for {
		news := m.ackers.wait() // before counting, so that no acknowledgement is missed in between
		have, of := m.acked(region, change)
		need := needed(want, of)
		switch {
		case have >= need, mutant.Off(mutant.PutWaitsForAcks):
			return nil
		case of < need:
			return fmt.Errorf("%w: stored locally; replicas required: %d, connected: %d (region %s)", cache.ErrNotReplicated, need, of, region)
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("%w: stored here and on its way, but only %d of %d peers have acknowledged it: %w", cache.ErrNotReplicated, have, need, ctx.Err())
		}
	}
}

// needed returns how many acknowledgements are wanted when that many peers are linked.
func needed(want cache.Acks, linked int) int {
	switch want {
	case cache.AllAcks:
		return max(linked, 1)
	case cache.LinkedAcks:
		return linked
	}
	return int(want)
}

// Acked waits until want linked peers that replicate the region have acknowledged a change of
// this endpoint's log, or until ctx ends, and returns how many have.
func (m *Mesh) Acked(ctx context.Context, region string, change uint64, want int) int {
	m.ackers.waiting.Add(1)
	defer m.ackers.waiting.Add(-1)
	for {
		news := m.ackers.wait()
		have, _ := m.acked(region, change)
		if have >= want {
			return have
		}
		select {
		case <-news:
		case <-ctx.Done():
			return have
		}
	}
}

// acked counts the linked peers that replicate the region, and how many of them have
// acknowledged a change.
func (m *Mesh) acked(region string, change uint64) (have, of int) {
	for _, p := range m.linked() {
		p.mu.Lock()
		holds := p.active != nil && p.active.peerHello.Receive && p.shares[region] == replicates
		has := p.hasLocked(change)
		p.mu.Unlock()
		if !holds {
			continue
		}
		of++
		if has {
			have++
		}
	}
	return have, of
}

// Barrier returns when every linked peer has applied and acknowledged what was written here
// before the call, or with an error when ctx ends. For changes that fell off the log before a
// peer read them, it waits for the sync that brings their values. It does not wait for peers
// without a link; Status reports whether the mesh is complete.
func (m *Mesh) Barrier(ctx context.Context) error {
	last := m.Logged()
	for _, p := range m.linked() {
		if err := p.waitHolds(ctx, last); err != nil && ctx.Err() != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
	}
	return nil
}

// replicates is how hellos name the mode of a replicated region.
const replicates = "replicate"
