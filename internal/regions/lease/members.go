// SPDX-License-Identifier: Apache-2.0

package lease

import "lateral/internal/base/cache"

// refreshMembers updates the members that were never linked with this node but are reported by
// discovery or by linked peers. See Leases.
func (s *Leases) refreshMembers() {
	if s.requestedLength == 0 {
		return
	}
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	reported, nameless := s.mesh.Reported()
	s.mu.Lock()
	for id, b := range reported {
		if e := s.memberLocked(id); !e.everLinked {
			e.receive = b.Receive
			if b.Host != "" {
				e.Party = cache.Party{Host: b.Host, Service: b.Service, Endpoint: b.Endpoint}
			}
		}
	}
	for id, e := range s.members {
		if e.link == nil && e.counts() && s.frontier.Ended(id) {
			// Leave this member to dropDeadMembers, which must empty the regions first.
			continue
		}
		_, e.reported = reported[id]
		if !e.reported && (e.left || !e.everLinked) && e.link == nil {
			delete(s.members, id)
		}
	}
	s.unreachedAddrs = nameless
	s.recountLocked()
	s.mu.Unlock()
	s.ackers.Wake()
}

// dropDeadMembers stops requiring leases from members whose process is known to have exited without
// a goodbye. It empties the invalidated regions, because the last removals of those members may
// have been lost.
func (s *Leases) dropDeadMembers() {
	if s.requestedLength == 0 {
		return
	}
	dead := s.deadMembers()
	if len(dead) == 0 {
		return
	}
	dropped := s.mesh.DropStale() // This must happen before the leases allow serving from memory again.
	s.mu.Lock()
	for _, id := range dead {
		if e := s.members[id]; e != nil && e.link == nil {
			e.left = true
		}
	}
	s.recountLocked()
	s.mu.Unlock()
	s.ackers.Wake()
	s.c.Logger.Info("a peer did not shut down cleanly; emptying invalidated regions", "dropped", dropped)
}

func (s *Leases) deadMembers() (dead []cache.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, e := range s.members {
		if e.link == nil && e.counts() && s.frontier.Ended(id) {
			dead = append(dead, id)
		}
	}
	return dead
}

func (f *leaseMember) name() string {
	if f.Host == "" {
		return ""
	}
	return f.Host + "/" + f.Service + "." + f.Endpoint
}

// Counted returns the members from which this node needs a lease, mapped to their names, or to ""
// if a name is unknown.
func (s *Leases) Counted() map[cache.NodeID]string {
	if !s.Strict() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[cache.NodeID]string{}
	for id, e := range s.members {
		if e.counts() {
			names[id] = e.name()
		}
	}
	return names
}
