// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/membership"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/repair"
)

// Silent returns the members that are still counted as part of the cluster although this node has
// no link to them. See package lateral.
func (n *Node) Silent() []cache.SilentMember {
	out := []cache.SilentMember{}
	for _, e := range n.endpoints {
		out = append(out, e.mesh.Silent()...)
		for _, member := range e.storedMembers() {
			name := member.Name + "." + e.name
			listed := slices.ContainsFunc(out, func(s cache.SilentMember) bool { return s.Name == name })
			if member.Missing && member.Until != 0 && !listed {
				out = append(out, cache.SilentMember{Endpoint: e.name, Name: name})
			}
		}
		for _, h := range e.hosts.MissingHosts() {
			out = e.hosts.WithHost(out, h)
		}
		for _, p := range e.remembered.Missing() {
			out = e.withMember(out, p.Name)
		}
	}
	return out
}

// Forget tells all members that an unreachable member is gone for good, and returns the entries
// that were removed. See package lateral.
func (n *Node) Forget(member string) ([]cache.SilentMember, error) {
	gone := n.forgetMember(member)
	// Also remove the member from the databases' list of hosts, whether it was given by member ID
	// or by host name.
	for _, e := range n.endpoints {
		for _, h := range slices.Concat(e.hosts.MissingHosts(), e.hosts.DismissedHosts()) {
			byMemberID := slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.ID == member && s.Name == h.Name+"."+e.name })
			if !byMemberID && !e.hosts.MatchesHost(h, member) {
				continue
			}
			if err := e.hosts.RemoveListed(n.local.Life, h); err != nil {
				return gone, err
			}
			gone = e.hosts.WithHost(gone, h)
		}
	}
	if len(gone) == 0 {
		return nil, fmt.Errorf("%w %.200q", cache.ErrNoMember, member)
	}
	return gone, nil
}

// forgetMember removes a member from the meshes, from the remembered peers, and
// from the stored lists of members with data files. It does not change the databases' list of hosts.
func (n *Node) forgetMember(member string) (gone []cache.SilentMember) {
	for _, e := range n.endpoints {
		for _, s := range e.mesh.Forget(member) {
			n.local.Log.Warn("peer removed by operator",
				"member", s.Name, "id", s.ID, "endpoint", e.name, "dropped", s.Dropped)
			gone = append(gone, s)
		}
	}
	for _, e := range n.endpoints {
		for _, name := range e.Repairer.ForgetStored(member) {
			name += "." + e.name
			if !slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.Name == name }) {
				gone = append(gone, cache.SilentMember{Endpoint: e.name, Name: name})
			}
		}
	}
	for _, e := range n.endpoints {
		if names := e.remembered.Forget(member); len(names) > 0 {
			e.mesh.SpreadForget(member)
			for _, name := range names {
				gone = e.withMember(gone, name)
			}
		}
	}
	return gone
}

// beforeLink is called after a link's handshake, before the link is used. It lets each region
// decide whether it can still trust the elements in its disk tiers.
//
// From this point on, the files of the disk tiers cannot be trusted after a crash, because the peer
// may remove elements while this node is down.
//
// Elements restored from the previous run may be invalid too. If the peer has purged tombstones
// that are newer than that run, this node cannot tell which of the elements were removed. That does
// not apply to a peer that was connected before, because it has kept the tombstones that this node
// is missing.
func (e *endpoint) beforeLink(forgot map[string]mesh.Forgotten, meeting mesh.LinkHistory) {
	e.Net.Linkings.Add(1)
	e.n.local.Linkings.Add(1)
	e.Net.Rejections.Linked()
	for _, m := range e.boundRegions() {
		m.Replica.Linking(forgot[m.Name()], meeting)
	}
}

// rejoined is called when this node is about to rejoin under a new member ID, because its peers had
// declared it dead.
func (e *endpoint) rejoined(id cache.NodeID, was mesh.Absence) {
	for _, m := range e.boundRegions() {
		if m.Cache != nil && m.Cache.Digest != nil && !was.All {
			m.Cache.Absence.Store(&cached.Absence{Absence: was, Ended: time.Now()})
		}
	}
	meshDirectory{e.Net.Discoverer, e}.Rename(id)
}

// followsViewLog reports whether the region is a database whose contents are controlled by the
// primary's log. This node must then not change the data on its own.
func (m *Region) followsViewLog() bool {
	return m.Replicator != nil && m.endpoints[0].mesh.Catalog().IsReleased(m.Name())
}

// ListsAllMembers reports whether the databases' list of hosts covers every peer that may have
// relevant data files. That is so once there is a view, unless a cache region is persistent too.
func (e *endpoint) ListsAllMembers() bool {
	merges := func(m *Region) bool { return m.Persists() && m.Replicator == nil }
	return e.replicator != nil && e.replicator.HasView() && !slices.ContainsFunc(e.boundRegions(), merges)
}

// storedMembers returns the peers whose data files may have to be merged with this node's.
func (e *endpoint) storedMembers() []repair.StoredMember {
	if e.ListsAllMembers() {
		return nil
	}
	return e.Repairer.Members()
}

// ForgetHost removes a host from the mesh's members, if the endpoint has only databases. If there
// are regions of other modes, an operator must do that, because the host's process may still be
// serving those regions.
func (e *endpoint) ForgetHost(name string) {
	unordered := func(m *Region) bool { return m.Replicator == nil }
	if !slices.ContainsFunc(e.boundRegions(), unordered) {
		e.mesh.Forget(name)
	}
}

func (e *endpoint) StoredNames() (names []string) {
	for _, member := range e.storedMembers() {
		names = append(names, member.Name)
	}
	return names
}

func (e *endpoint) ForgetStored(name string)                     { e.Repairer.ForgetStored(name) }
func (e *endpoint) KeepStored(hosts []string)                    { e.Repairer.KeepStored(hosts) }
func (e *endpoint) ForgetEverywhere(name string)                 { e.n.forgetMember(name) }
func (e *endpoint) Knock(ctx context.Context, addr string) error { return e.prober.Probe(ctx, addr) }

// Hosts returns the databases' list of hosts, for operator requests. If the node has no databases
// it returns nil, on which those requests fail.
func (n *Node) Hosts() *membership.List {
	if e := n.orderedEndpoint(); e != nil {
		return &e.hosts
	}
	return nil
}

// Reset makes the host start as a new host the next time that it starts. See package lateral.
func (n *Node) Reset(rejoin bool) error { return n.registry.Reset(n.Hosts(), rejoin) }

// Acknowledge clears the alert about keys that the backing tier has lost. See package lateral.
func (n *Node) Acknowledge() error { return n.tier.SetLoss(n.local.Life, "") }
