// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/membership"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/repair"
)

// Silent returns the members of this node's meshes that count though no link leads to them.
// See package lateral.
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
	}
	return out
}

// Forget tells all members that silent ones are gone for good. See package lateral.
func (n *Node) Forget(member string) ([]cache.SilentMember, error) {
	gone := n.forgetMember(member)
	for _, e := range n.endpoints {
		for _, h := range e.hosts.MissingHosts() {
			byMemberID := slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.ID == member && s.Name == h.Name+"."+e.name })
			if !byMemberID && !e.hosts.IsCalled(h, member) {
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

// forgetMember is the part of Forget for the regions that are not ordered.
func (n *Node) forgetMember(member string) (gone []cache.SilentMember) {
	for _, e := range n.endpoints {
		for _, s := range e.mesh.Forget(member) {
			n.local.Log.Warn("peer removed by operator",
				"member", s.Name, "id", s.ID, "endpoint", e.name, "dropped", s.Dropped)
			gone = append(gone, s)
		}
	}
	gone = n.exact.Forget(member, gone)
	for _, e := range n.endpoints {
		for _, name := range e.Repairer.ForgetStored(member) {
			name += "." + e.name
			if !slices.ContainsFunc(gone, func(s cache.SilentMember) bool { return s.Name == name }) {
				gone = append(gone, cache.SilentMember{Endpoint: e.name, Name: name})
			}
		}
	}
	return gone
}

// beforeLink is called after the handshake and before the link is used. From now on the disk
// files cannot be trusted after a crash, because the peer may remove elements while this node
// is down. The peer may also have purged tombstones that are newer than this node's last life:
// then what was restored cannot be told from what was removed. A peer that was linked before
// has kept the tombstones that this node lacks.
func (e *endpoint) beforeLink(forgot map[string]mesh.Forgotten, meeting mesh.Meeting) {
	e.Net.Linkings.Add(1)
	e.n.local.Linkings.Add(1)
	e.Net.Rejections.Linked()
	for _, m := range e.boundEngines() {
		m.cached.Linking(forgot[m.Region.Name()], meeting, m.followsViewLog())
	}
}

// rejoined is called when this node is about to join as a new member, since others
// took it for dead.
func (e *endpoint) rejoined(id cache.NodeID, was mesh.Absence) {
	for _, m := range e.boundEngines() {
		if m.cached.Digest != nil && !was.All {
			m.cached.Absence.Store(&cached.Absence{Absence: was, Ended: time.Now()})
		}
	}
	meshDirectory{e.Net.Discoverer, e}.Rename(id)
}

// followsViewLog reports whether the region follows the log of a view, and so must not change its copy by itself.
func (m *memoryEngine) followsViewLog() bool {
	return m.replicator != nil && m.endpoints[0].mesh.Released(m)
}

// ListsAllMembers reports whether the list of hosts covers all that the endpoint keeps in files.
func (e *endpoint) ListsAllMembers() bool {
	merges := func(m *memoryEngine) bool { return m.persists && m.replicator == nil }
	return e.replicator != nil && e.replicator.HasViews() && !slices.ContainsFunc(e.boundEngines(), merges)
}

// storedMembers returns the peers with files that may have to be merged with this node's.
func (e *endpoint) storedMembers() []repair.StoredMember {
	if e.ListsAllMembers() {
		return nil
	}
	return e.Repairer.Members()
}

// ForgetHost leaves the member to an operator if there are regions of other modes, because its process may still serve them.
func (e *endpoint) ForgetHost(name string) {
	unordered := func(m *memoryEngine) bool { return m.replicator == nil }
	if len(e.exactNames()) == 0 && !slices.ContainsFunc(e.boundEngines(), unordered) {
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
func (e *endpoint) ForgetEverywhere(name string)                 { e.n.forgetMember(name) }
func (e *endpoint) Knock(ctx context.Context, addr string) error { return e.prober.Probe(ctx, addr) }

// Hosts returns the list of hosts, for the requests of an operator. It is nil, and refuses them, without ordered regions.
func (n *Node) Hosts() *membership.List {
	if e := n.orderedEndpoint(); e != nil {
		return &e.hosts
	}
	return nil
}

// Reset has the host begin as a new one at its next start. See package lateral.
func (n *Node) Reset(rejoin bool) error { return n.registry.Reset(n.Hosts(), rejoin) }

// Acknowledge ends the alerts about partitions, and about a loss in the tier. See package lateral.
func (n *Node) Acknowledge() ([]cache.Partition, error) {
	ended, err := n.dbs.SplitBrains.Records.Acknowledge()
	return ended, errors.Join(err, n.tier.SetLoss(n.local.Life, ""))
}
