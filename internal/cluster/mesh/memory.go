// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"time"
)

// Memory is what a node reports of its memory limit. Limit and Pressure are zero far below the limit.
type Memory struct {
	Limit    int64 `json:"limit"`
	Pressure uint8 `json:"pressure"` // a region.Pressure
	// Overflowed names the regions that evict elements without a lifetime, each followed by a line break.
	Overflowed string `json:"overflowed,omitempty"`
}

// PeerMemory is the last report of a peer.
type PeerMemory struct {
	Memory
	Name string // host/service
}

// memoryReportLife is how long the report of a peer without a link counts. One that ends its links
// for lack of memory is linked again within that time.
const memoryReportLife = 15 * time.Second

// SetMemory has the peers sent this node's report.
func (s *Supervisor) SetMemory(own Memory) {
	s.mu.Lock()
	changed := s.memory != own
	s.memory = own
	s.mu.Unlock()
	if changed {
		s.wake()
	}
}

// PeerMemories returns the reports, other than zero, of the peers that hold copies of this node's data.
func (r *MemberList) PeerMemories() (reports []PeerMemory) {
	for _, p := range r.All() {
		p.mu.Lock()
		current := p.active != nil || (!p.left && time.Since(p.health.reported) < memoryReportLife)
		if current && !p.isRefusedLocked() && p.health.in.Memory != (Memory{}) && p.holdsCopiesLocked() {
			reports = append(reports, PeerMemory{p.health.in.Memory, p.lastHello.Host + "/" + p.lastHello.Service})
		}
		p.mu.Unlock()
	}
	return reports
}

func (p *Member) holdsCopiesLocked() bool {
	for _, mode := range p.shares {
		if mode.Replicated() || mode.Consensus() {
			return p.lastHello.Receive
		}
	}
	return len(p.lastHello.Exact) > 0
}

// TakesNotices reports whether every known peer distinguishes the notice of an eviction from a removal.
func (s *Supervisor) TakesNotices() bool { return s.takesNotices.Load() }

// noteVersions is called at each review, so that TakesNotices needs no lock.
func (s *Supervisor) noteVersions(peers []*Member) {
	s.takesNotices.Store(!slices.ContainsFunc(peers, func(p *Member) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.lastHello.ID != 0 && p.lastHello.Version < HealthVersion
	}))
}
