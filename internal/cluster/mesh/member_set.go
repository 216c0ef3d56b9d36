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

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
)

// Leases is the part of package lease that membership decisions depend on.
type Leases interface {
	// Strict reports whether any region is strict, meaning that it must never serve a removed
	// value. Unreachable members are then not dropped after MaxAbsence.
	Strict() bool
	Counted() map[cache.NodeID]string // the members from which strict regions need a lease, with their names
	// Holding reports whether the application has a key locked for an update. Peers must then treat
	// a shutdown like a crash; see closeAll.
	Holding() bool
}

type noLeases struct{}

func (noLeases) Strict() bool                     { return false }
func (noLeases) Counted() map[cache.NodeID]string { return nil }
func (noLeases) Holding() bool                    { return false }

// SetLeases installs the lease protocol. It must be called before Run.
func (m *Mesh) SetLeases(l Leases) { m.leases = l }

// Silent returns the members that have no link but are not known to have exited. Tombstones are
// kept for them. If an entry has Strict set, that member also keeps strict regions from being
// served. Name is "" for a member that only other nodes have met.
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
			note(s.ID, m.memberList.metName(s.ID), false)
		}
	}
	for id, name := range m.leases.Counted() {
		note(id, name, true)
	}
	// A missing peer may have dropped out of the member set, after a rejoin or MaxAbsence.
	for id, p := range m.lostPeers() {
		if _, listed := silent[id]; !listed && !p.exited && p.over(time.Now()) {
			note(id, p.name, false)
		}
	}
	delete(silent, m.ID())
	for _, p := range m.memberList.Linked() {
		delete(silent, p.id)
	}
	return silent
}

// Forget removes the unreachable members that match name from the member set of every node, and
// returns them. name is an ID, or a name that MatchesName accepts. The caller vouches that these
// processes have exited for good.
//
// Their last invalidations may have been missed, so this node empties its non-replicated regions.
// If there are strict regions, the other members do so too once they are notified. A member that
// turns out to be alive rejoins with a new ID.
func (m *Mesh) Forget(name string) (gone []cache.SilentMember) {
	for id, s := range m.silent() {
		if name != s.ID && !MatchesName(s.Name, name) {
			continue
		}
		s.Dropped = m.DropStale()
		m.frontier.ConfirmExited(id)
		if outages, ok := m.c.Directory.(*OutageTracker); ok {
			outages.cancelOutage(id)
		}
		m.c.Directory.Ended(id)
		gone = append(gone, s)
	}
	if len(gone) == 0 {
		return nil
	}
	m.On.MembersEnded.emit()
	m.On.MembersReported.emit()
	return gone // peers are notified with the next heartbeat, or before their next lease
}

// MatchesName reports whether an operator's name refers to the member called host/service.endpoint.
// The name may leave out the endpoint, or both the service and the endpoint.
func MatchesName(member, name string) bool {
	host, _, _ := strings.Cut(member, "/")
	service := member[:max(0, strings.LastIndex(member, "."))]
	return name != "" && (name == member || name == service || name == host)
}

// Reported returns all members that this node has heard of: from discovery, from its own member
// set, or from the links that its peers report. A member known only from the member set has no
// name. The second result lists the configured addresses whose member is unknown.
func (m *Mesh) Reported() (by map[cache.NodeID]Peer, nameless []string) {
	by = map[cache.NodeID]Peer{}
	set, _, _, _ := m.frontier.Set()
	for _, o := range set {
		if o.Standing == converge.Counting {
			by[o.ID] = Peer{Receive: o.Receives}
		}
	}
	// Discovery knows the members' names, so its entries replace those from the member set.
	for _, p := range m.c.Directory.Peers() {
		switch {
		case p.ID != 0:
			by[p.ID] = Peer{Host: p.Host, Service: p.Service, Endpoint: p.Endpoint, Receive: portOf(p) != 0}
		case len(p.Addrs) > 0:
			nameless = append(nameless, p.Addrs[0])
		}
	}
	// Add the members that peers are linked with. If a member's details are unknown, assume that it
	// receives changes.
	for _, p := range m.memberList.Linked() {
		p.mu.Lock()
		for id := range p.row.up {
			if s, ok := m.memberInfos.get(id); ok {
				by[id] = Peer{Host: s.Host, Service: s.Service, Endpoint: s.Endpoint, Receive: s.Port != 0}
			} else if _, ok := by[id]; !ok {
				by[id] = Peer{Receive: true}
			}
		}
		p.mu.Unlock()
	}
	delete(by, m.ID())
	maps.DeleteFunc(by, func(id cache.NodeID, _ Peer) bool { return m.frontier.Ended(id) || m.isKnownLightPeer(id) })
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

// reconcileMembers is called whenever the directory has changed.
func (m *Mesh) reconcileMembers(known []Peer) {
	m.dropReplaced(slices.Concat(known, m.silentPeers()))
	m.pruneDroppedPeers(known)
	m.noteExitedPeers()
	m.On.MembersReported.emit()
}

// pruneDroppedPeers handles the unlinked members that the directory has dropped, and deletes their
// records once they are not needed. known is the directory's current list.
func (m *Mesh) pruneDroppedPeers(known []Peer) {
	believed := make(map[cache.NodeID]bool, len(known))
	for _, p := range known {
		believed[p.ID] = true
	}
	var lost []*Member
	m.mu.Lock()
	for _, p := range m.memberList.All() {
		if believed[p.id] || p.Link() != nil {
			continue
		}
		if p.leftSilently() {
			lost = append(lost, p)
		}
		if !m.frontier.Ended(p.id) && m.isCounted(p) {
			// Keep the record: other members may still wait for this one, and its name is needed.
			continue
		}
		dropped := m.memberList.dropUnused(p)
		if dropped {
			m.ackedByDropped = max(m.ackedByDropped, p.acked.Load())
		}
	}
	m.mu.Unlock()
	// A peer that disappeared without a goodbye may have removed elements without this node being
	// told.
	for _, p := range lost {
		dropped := m.DropStale()
		if dropped > 0 {
			m.c.Logger.Info("a peer did not shut down cleanly; dropping copies that may be stale", "peer", p.Name(), "dropped", dropped)
		}
	}
}

// keepForgotten is how long the record of an unlinked peer that is not in the directory is kept
// after its last use. The peer may be about to send a hello.
const keepForgotten = time.Minute
