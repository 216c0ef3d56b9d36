// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/internal/base/coherence"
)

// Ordered regions follow the log of package order. The mesh merges such a region only with peers that have it in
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

// MirrorsOrdered reports whether the changes of released regions belong in the mesh's log too, because a Java
// node or a peer with another mode reads them there. It takes no lock.
func (m *Mesh) MirrorsOrdered() bool {
	return m.supervisor.mirrors.Load() || (m.c.Followed != nil && m.c.Followed())
}

// noteMirrors updates MirrorsOrdered. A member without a link counts, as it will resume the log.
func (s *Supervisor) noteMirrors() {
	s.mirroring.Lock()
	defer s.mirroring.Unlock()
	s.mirrors.Store(isLayer(s.layer) && slices.ContainsFunc(s.roster.All(), (*Member).needsMirror))
}

func (p *Member) needsMirror() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.left || !p.known.Receive || p.withholdsOrderedLocked() {
		return false
	}
	if p.known.Layer == nil { // it may create a region when a change names it
		return true
	}
	return slices.ContainsFunc(p.m.supervisor.OrderedRegions(), func(region string) bool {
		return p.shares[region] != "" && p.shares[region] != coherence.Ordered
	})
}

// Merges reports whether the member's changes and elements of a region are applied here.
func (p *Member) Merges(r Region) bool {
	if !isOrderedRegion(r) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.withholdsOrderedLocked() {
		return false
	}
	mode := p.shares[r.Name()]
	if mode == "" { // if it has just created the region, it requests a sync
		return p.known.Layer == nil
	}
	return mode != coherence.Ordered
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

// IsLeftToOrder reports whether a region is released, and no linked peer replicates it.
func (s *Supervisor) IsLeftToOrder(region string) bool {
	return s.IsReleased(region) && !slices.ContainsFunc(s.roster.Linked(), func(p *Member) bool { return p.Replicates(region) })
}
