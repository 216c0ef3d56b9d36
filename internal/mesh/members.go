// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/converge"
	"lateral/internal/mutant"
)

// Silent returns the members that count although they have no link: tombstones are kept for
// them, and strict regions are not served. Name is "" for a member that only other nodes have
// met.
func (m *Mesh) Silent() []cache.SilentMember {
	silent := m.silent()
	out := slices.Collect(maps.Values(silent))
	slices.SortFunc(out, func(a, b cache.SilentMember) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	return out
}

func (m *Mesh) silent() map[cache.NodeID]cache.SilentMember {
	silent := map[cache.NodeID]cache.SilentMember{}
	note := func(id cache.NodeID, name string, strict bool) {
		silent[id] = cache.SilentMember{Endpoint: m.c.Endpoint, ID: id.String(), Name: cmp.Or(name, silent[id].Name), Strict: strict}
	}
	set, _, _, _ := m.frontier.Set()
	for _, s := range set {
		if s.Standing == converge.Counting {
			note(s.ID, m.roster.metName(s.ID), false)
		}
	}
	s := &m.leases
	s.mu.Lock()
	if s.want.Load() != 0 {
		for id, f := range s.members {
			if f.counts() {
				note(id, f.name(), true)
			}
		}
	}
	s.mu.Unlock()
	delete(silent, m.ID())
	for _, p := range m.roster.Linked() {
		delete(silent, p.id)
	}
	return silent
}

func (f *leaseMember) name() string {
	if f.Host == "" {
		return ""
	}
	return f.Host + "/" + f.Service + "." + f.Endpoint
}

// Forget makes all members stop counting unreachable ones. name is an id,
// host/service.endpoint or host/service; the caller confirms that these processes have ended
// for good. Because their last removals are unknown, invalidated regions are emptied: here at
// once, and with strict regions on every member that is notified. A member that is alive after
// all joins again with a new id (rejoin).
func (m *Mesh) Forget(name string) (gone []cache.SilentMember) {
	for id, s := range m.silent() {
		if !called(s, name) {
			continue
		}
		s.Dropped = m.dropStale()
		m.frontier.Vouched(id)
		if outages, ok := m.c.Directory.(*OutageTracker); ok {
			outages.excuse(id)
		}
		m.c.Directory.Ended(id)
		gone = append(gone, s)
	}
	if len(gone) == 0 {
		return nil
	}
	m.dropDeadMembers()
	m.refreshLeaseMembers()
	return gone // peers are notified with the next heartbeat, or before their next lease
}

func called(s cache.SilentMember, name string) bool {
	service := s.Name[:max(0, strings.LastIndex(s.Name, "."))]
	return name != "" && (name == s.ID || name == s.Name || name == service)
}

// Strict makes this endpoint keep leases from all members, of at most the given length. The
// shortest length of all calls applies. It must be called before Run.
func (m *Mesh) Strict(lease time.Duration) {
	s := &m.leases
	for {
		old := s.want.Load()
		if old != 0 && old <= int64(lease) {
			return
		}
		if s.want.CompareAndSwap(old, int64(lease)) {
			break
		}
	}
	m.refreshLeaseMembers()
	s.once.Do(func() { close(s.begin) })
}

// refreshLeaseMembers updates which nodes count as members without ever having had a link:
// those that the directory reports, and those that linked peers count (see leases).
func (m *Mesh) refreshLeaseMembers() {
	s := &m.leases
	if s.want.Load() == 0 {
		return
	}
	s.taking.Lock()
	defer s.taking.Unlock()
	believed, nameless := m.believed()
	s.mu.Lock()
	for id, b := range believed {
		if e := s.fellowLocked(id); !e.met {
			e.receive = b.receive
			if b.Host != "" {
				e.identity = b.identity
			}
		}
	}
	for id, e := range s.members {
		if e.link == nil && e.counts() && m.frontier.Ended(id) {
			continue // dropDeadMembers empties memory first
		}
		if _, e.believed = believed[id]; !e.believed && (e.left || !e.met) && e.link == nil {
			delete(s.members, id)
		}
	}
	s.nameless = nameless
	m.recountLocked()
	s.mu.Unlock()
	m.ackers.wake()
}

// heardOf is a member known only from peers or discovery; it has no name if peers merely count
// it.
type heardOf struct {
	identity
	receive bool
}

func (m *Mesh) believed() (by map[cache.NodeID]heardOf, nameless []string) {
	by = map[cache.NodeID]heardOf{}
	set, _, _, _ := m.frontier.Set()
	for _, o := range set {
		if o.Standing == converge.Counting && !mutant.Off(mutant.StrictCountsMembersOfPeers) {
			by[o.ID] = heardOf{receive: o.Receives}
		}
	}
	for _, p := range m.c.Directory.Peers() {
		switch {
		case p.ID != 0:
			i := identity{Host: p.Host, Service: p.Service, Endpoint: p.Endpoint, Port: portOf(p)}
			by[p.ID] = heardOf{i, i.Port != 0}
		case len(p.Addrs) > 0:
			nameless = append(nameless, p.Addrs[0])
		}
	}
	for _, p := range m.roster.Linked() {
		p.mu.Lock()
		for id := range p.row.up {
			if s, ok := m.names.get(id); ok {
				by[id] = heardOf{s.identity, s.Port != 0}
			} else if _, ok := by[id]; !ok {
				by[id] = heardOf{receive: true}
			}
		}
		p.mu.Unlock()
	}
	delete(by, m.ID())
	maps.DeleteFunc(by, func(id cache.NodeID, _ heardOf) bool { return m.frontier.Ended(id) })
	return by, nameless
}

// portOf returns the port on which a peer listens, or 0. For a peer known only by its address
// it is the port of that address.
func portOf(p Peer) int {
	if !p.Receive || len(p.Addrs) == 0 {
		return 0
	}
	_, port, _ := net.SplitHostPort(p.Addrs[0])
	n, _ := strconv.Atoi(port)
	return n
}

// dropDeadMembers removes the members of strict regions whose process is known to have ended,
// from this node or its peers, and empties invalidated regions, because the last removals of
// these members are unknown.
func (m *Mesh) dropDeadMembers() (dropped int) {
	s := &m.leases
	if s.want.Load() == 0 {
		return 0
	}
	dead := m.ended()
	if len(dead) == 0 {
		return 0
	}
	dropped = m.dropStale() // before leases allow serving from memory again
	s.mu.Lock()
	for _, id := range dead {
		if e := s.members[id]; e != nil && e.link == nil {
			e.left = true
		}
	}
	m.recountLocked()
	s.mu.Unlock()
	m.ackers.wake()
	m.c.Logger.Info("a peer did not shut down cleanly; emptying invalidated regions", "dropped", dropped)
	return dropped
}

func (m *Mesh) ended() (dead []cache.NodeID) {
	if mutant.Off(mutant.EndedMemberEmptiesMemory) {
		return nil
	}
	s := &m.leases
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, e := range s.members {
		if e.link == nil && e.counts() && m.frontier.Ended(id) {
			dead = append(dead, id)
		}
	}
	return dead
}
