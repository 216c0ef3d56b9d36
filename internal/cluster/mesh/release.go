// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// Ordered regions follow the log of package replication. The mesh merges such a region only with peers that have it in
// another mode, as while the mode is changed host by host. Until the node has a view the mesh also looks for such
// peers before the region counts as loaded. With the view it releases the region, which then waits for none.

// ReleaseOrdered releases the ordered regions, present and future, for good. It takes no lock.
func (m *Mesh) ReleaseOrdered() {
	m.supervisor.released.Store(true)
	m.supervisor.unloaded.Store(true)
	m.supervisor.wake()
}

// Released reports whether a region is ordered, and ReleaseOrdered has been called.
func (m *Mesh) Released(r Region) bool { return m.supervisor.released.Load() && isOrderedRegion(r) }

// IsReleased is Mesh.Released by name.
func (s *Supervisor) IsReleased(region string) bool {
	return s.released.Load() && s.IsOrdered(region)
}

// Merger names a member that has an ordered region in another mode, and so reads its changes in the mesh's log. It
// returns "" if there is none. A member without a link counts, as it will resume the log.
// On.SharesChanged follows a change of the result.
func (m *Mesh) Merger(region string) (name string) {
	for _, p := range m.memberList.All() {
		if p.needsRegionAdapter(region) {
			name = max(name, p.Name())
		}
	}
	return name
}

func (p *Member) needsRegionAdapter(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.left && p.lastHello.Receive && p.mergesOrderedLocked(region)
}

// Merges reports whether the member's changes and elements of a region are applied here.
func (p *Member) Merges(r Region) bool {
	if !isOrderedRegion(r) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mergesOrderedLocked(r.Name())
}

func (p *Member) mergesOrderedLocked(region string) bool {
	if p.withholdsOrderedLocked() {
		return false
	}
	if mode := p.shares[region]; mode != "" {
		return mode != coherence.Ordered
	}
	// A member without an order creates a region when a change names it, but a Redis database only if it serves those.
	// A member that has just created the region by itself requests a sync.
	lacksDatabases := p.lastHello.Settings != nil && len(p.lastHello.Settings.Databases) == 0
	return p.lastHello.Layer == nil && !(lacksDatabases && textfmt.IsDatabase(region))
}

// Replicates reports whether the member has a replica of a region that the mesh keeps equal to this node's.
func (p *Member) Replicates(region string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replicatesLocked(region)
}

func (p *Member) replicatesLocked(region string) bool {
	mode := p.shares[region]
	if mode == coherence.Ordered || p.withholdsOrderedLocked() {
		return mode.Replicated() && !p.m.supervisor.IsOrdered(region)
	}
	return mode.Replicated()
}

// IsLeftToReplicator reports whether a region is released, and no linked peer replicates it.
func (s *Supervisor) IsLeftToReplicator(region string) bool {
	return s.IsReleased(region) && !slices.ContainsFunc(s.memberList.Linked(), func(p *Member) bool { return p.Replicates(region) })
}
