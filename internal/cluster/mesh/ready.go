// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"slices"
	"time"

	"lateral/cache"
)

// RegionsChanged makes every link announce the regions created since its hello (a region may
// be created from jcs.default when it is first used), and compare the replicated ones, whose
// elements peers may have already.
func (m *Mesh) RegionsChanged() {
	m.supervisor.noteRegions()
	m.On.SharesChanged.emit()
	for _, l := range m.memberList.Links() {
		l.sharesDue.Store(true)
		l.Out.Wake()
		if m.uncompared(l.peer) {
			l.RequestRound()
		}
	}
}

// uncompared reports whether there is a replicated region that the last
// complete round with a peer did not compare.
func (m *Mesh) uncompared(p *Member) bool {
	for _, r := range m.c.Regions() {
		if r.Mode().Replicated() && p.Merges(r) && p.SyncedRegion(r.Name()) == 0 {
			return true
		}
	}
	return false
}

// SettleTime is how long discovery has to find a peer, and a lost link has to come up again.
const SettleTime = time.Second

// The stages of a load.
const (
	filling = iota
	filled  // it has been compared with the peers; they have yet to confirm that they wait for it
	loaded
)

// A regionLoad is the way of a replicated region to its first answer. It is guarded by supervisor.mu.
type regionLoad struct {
	servingFlag ServingFlag
	stage       int
	since       time.Time
}

// loadOf is called with supervisor.mu.
func (s *Supervisor) loadOf(region string) *regionLoad {
	if s.loads[region] == nil {
		s.loads[region] = &regionLoad{since: time.Now()}
	}
	return s.loads[region]
}

// ServingFlag returns the gate of a replicated region.
func (s *Supervisor) ServingFlag(region string) *ServingFlag {
	if !s.c.Receive {
		g := new(ServingFlag)
		g.until.Store(Always)
		return g
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &s.loadOf(region).servingFlag
}

// Unready returns why a region may lack elements that peers hold, or "". A region is loaded when
// it has been bootstrapped and compared once with every linked peer that has it; see package repair for
// the peers that it does not wait for. After that it is unready only while this node does not
// keep up. Invalidated regions are always ready.
func (s *Supervisor) Unready(r Region) string {
	if !r.Mode().Replicated() || !s.c.Receive {
		return ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.IsReleased(r.Name()) {
		return s.advanceLoad(r, now)
	}
	why := cmp.Or(s.advanceLoad(r, now), s.blockReason)
	// The confirmation after a pause takes one round trip, which is no news for a load balancer.
	if why == "" && !s.resuming.IsZero() && now.Sub(s.resuming) > maxPause {
		return "this process stood still, and is catching up"
	}
	return why
}

// IsFilled reports whether a region has been compared with its peers, or has stopped waiting for them.
func (s *Supervisor) IsFilled(region string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loadOf(region).stage != filling
}

// noteRegions starts the load of newly created regions.
func (s *Supervisor) noteRegions() {
	s.noting.Lock()
	defer s.noting.Unlock()
	timeout := defaultAckTimeout
	var ordered []string
	for _, r := range s.c.Regions() {
		acks := sessionAcks(r)
		if acks != cache.NoAcks {
			s.hasSessions.Store(true)
		}
		if isOrderedRegion(r) {
			ordered = append(ordered, r.Name())
		}
		if acks == cache.LinkedAcks && !isOrderedRegion(r) {
			s.hasLinked.Store(true)
		}
		if acks == cache.LinkedAcks || isOrderedRegion(r) {
			timeout = max(timeout, r.(SessionRegion).AckTimeout())
		}
	}
	s.ackTimeout.Store(int64(timeout))
	s.orderedNames.Store(&ordered)
	s.unloaded.Store(true)
	s.wake()
}

// restartLoads closes all gates until the regions have been compared again.
func (s *Supervisor) restartLoads() {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	s.repairs.RestartLoads(now)
	s.filled.Store(nil)
	s.databasesLoaded = false
	for region, d := range s.loads {
		if !s.IsReleased(region) {
			d.servingFlag.until.Store(0)
		}
		d.stage, d.since = filling, now
	}
	s.unloaded.Store(true)
	s.wake()
}

// advanceLoads reports whether a region is not loaded yet. It is called with supervisor.mu.
func (s *Supervisor) advanceLoads(now time.Time) (loading bool) {
	if !s.c.Receive || !s.unloaded.Swap(false) {
		return false
	}
	for _, r := range s.c.Regions() {
		if r.Mode().Replicated() && s.advanceLoad(r, now) != "" {
			loading = true
		}
	}
	if loading {
		s.unloaded.Store(true)
	}
	return loading
}

// advanceLoad returns why a region is not loaded, or "". It is called with supervisor.mu.
func (s *Supervisor) advanceLoad(r Region, now time.Time) string {
	d := s.loadOf(r.Name())
	if d.stage == filling {
		why := s.repairs.Lacks(r.Name(), d.since, now)
		if why != "" {
			return why
		}
		d.stage = filled
		s.filled.Store(new(append(slices.Clip(s.filledRegions()), r)))
		s.requestConfirmations(now, now)
		s.memberList.WakeSyncs()
	}
	if d.stage == filled {
		name := s.unconfirmed(now)
		if name != "" && !s.IsLeftToReplicator(r.Name()) {
			return "catching up with " + name
		}
		d.stage = loaded
		d.servingFlag.until.Store(s.openUntil(r.Name()))
		s.wake() // the review wakes the callers that wait for the gate
	}
	return ""
}
