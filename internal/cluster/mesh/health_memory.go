// SPDX-License-Identifier: Apache-2.0

package mesh

import "time"

// Memory is a node's report of its memory limit and pressure. Limit and Pressure are zero while
// usage is far below the limit.
type Memory struct {
	Limit    int64 `json:"limit"`
	Pressure uint8 `json:"pressure"` // a region.Pressure
	// Overflowed lists the regions that are evicting elements without a TTL. Each name is followed
	// by a newline.
	Overflowed string `json:"overflowed,omitempty"`
}

// PeerMemory is the last report of a peer.
type PeerMemory struct {
	Memory
	Name string // host/service
}

// memoryReportLife is how long a peer's memory report stays valid without a link. A peer that
// closes its links for lack of memory reconnects within this time.
const memoryReportLife = 15 * time.Second

// SetMemory sets the memory report that this node sends to its peers.
func (s *Supervisor) SetMemory(own Memory) {
	s.mu.Lock()
	changed := s.memory != own
	s.memory = own
	s.mu.Unlock()
	if changed {
		s.wake()
	}
}

// PeerMemories returns the nonzero memory reports of the peers that hold replicas of this node's
// data.
func (r *MemberList) PeerMemories() (reports []PeerMemory) {
	for _, p := range r.All() {
		p.mu.Lock()
		current := p.active != nil || (!p.left && time.Since(p.health.reported) < memoryReportLife)
		if current && p.health.in.Memory != (Memory{}) && p.holdsCopiesLocked() {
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
