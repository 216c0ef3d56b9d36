// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// RegionsChanged must be called after a region is created, for example from jcs.default on first
// use. It makes every link announce the new regions. It also requests sync rounds for new
// replicated regions, because peers may already hold elements of them.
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

// uncompared reports whether some replicated region was not covered by the last complete sync round
// with the peer.
func (m *Mesh) uncompared(p *Member) bool {
	for _, r := range m.c.Regions() {
		if r.Mode().Replicated() && p.Merges(r) && p.SyncedRegion(r.Name()) == 0 {
			return true
		}
	}
	return false
}

// SettleTime is the time allowed for discovery to find a peer, or for a lost link to be
// reestablished.
const SettleTime = time.Second

// These are the stages of a regionLoad.
const (
	filling = iota
	// In the filled stage, the region has been synced with the peers. It still waits for them to
	// confirm that their writes wait for this node.
	filled
	loaded
)

// A regionLoad tracks a replicated region from its creation until it may serve clients. It is
// guarded by Supervisor.mu.
type regionLoad struct {
	servingFlag ServingFlag
	stage       int
	since       time.Time
}

// loadOf returns a region's load state, creating it if needed. The caller holds Supervisor.mu.
func (s *Supervisor) loadOf(region string) *regionLoad {
	if s.loads[region] == nil {
		s.loads[region] = &regionLoad{since: time.Now()}
	}
	return s.loads[region]
}

// ServingFlag returns the flag that says whether a replicated region may serve clients. On a node
// that receives no changes, the flag is always set.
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

// Unready returns why a region may be missing elements that peers hold, or "" if the region is
// ready.
//
// A region is loaded once it has been bootstrapped and compared with every linked peer that has it;
// package repair describes which peers it does not wait for. After that, it is unready only while
// this node does not keep up. Regions that are not replicated are always ready.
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
	// After a pause of this process, the peers normally confirm within one round trip that it has
	// caught up. Report only a longer wait, so that a load balancer does not remove the node
	// needlessly.
	if why == "" && !s.resuming.IsZero() && now.Sub(s.resuming) > maxPause {
		return "this process was paused, and is catching up"
	}
	return why
}

// IsFilled reports whether a region has been compared with its peers, or has stopped waiting for them.
func (s *Supervisor) IsFilled(region string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loadOf(region).stage != filling
}

// noteRegions recomputes the supervisor's cached facts about the regions, and starts loading any
// new regions.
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
			if !s.IsOrdered(r.Name()) {
				s.orderedSet.Store(r.Name(), true)
			}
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

// restartLoads makes every region load from the peers again. Regions stop serving clients until
// that is done. Databases keep serving if Mesh.ReleaseOrdered has been called.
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

// advanceLoads advances the load of every replicated region, and reports whether any is still
// loading. The caller holds Supervisor.mu.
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

// advanceLoad moves a region through as many load stages as possible. It returns why the region is
// not loaded yet, or "". The caller holds Supervisor.mu.
func (s *Supervisor) advanceLoad(r Region, now time.Time) string {
	d := s.loadOf(r.Name())
	if d.stage == filling {
		why := s.repairs.Lacks(r.Name(), d.since, now)
		if why != "" {
			return why
		}
		// Announce the region as loaded, and ask the peers to confirm that their writes wait for
		// this node.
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
		s.wake() // the next reconcile pass wakes the callers of ServingStarted
	}
	return ""
}
