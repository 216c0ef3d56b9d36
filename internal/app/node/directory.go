// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/mesh"
	"lateral/internal/regions/repair"
)

// boundEngines returns the replicas of this endpoint: its regions, and the carriers of its exact ones.
func (e *endpoint) boundEngines() (list []*memoryEngine) {
	for _, m := range e.n.regions.memoryEngines() {
		if slices.Contains(m.endpoints, e) {
			list = append(list, m)
		}
	}
	return append(list, e.tempReplicas()...)
}

// regions is bound, for the mesh.
func (e *endpoint) regions() (out []mesh.Region) {
	for _, m := range e.boundEngines() {
		out = append(out, m)
	}
	return out
}

// region is replica, for the mesh.
func (e *endpoint) region(name string) (mesh.Region, bool) {
	m := e.replica(name)
	if m == nil || m.isRestoring() {
		return nil, false
	}
	return m, true
}

// replica returns what a peer's changes to a region are applied to, or nil if they are ignored.
// It creates the region if necessary.
func (e *endpoint) replica(name string) *memoryEngine {
	if !e.n.HasRegion(name) && !e.mayCreate(name) {
		return nil
	}
	r, err := e.n.regions.get(name)
	if err != nil {
		return nil
	}
	return r.replica(e)
}

// mayCreate reports whether a region is created because a peer of this endpoint names it.
func (e *endpoint) mayCreate(name string) bool {
	settings, declared := e.n.local.CCF.Region(name)
	switch {
	case !slices.Contains(settings.Auxiliaries, e.name):
		return false
	case declared:
		return true
	case name == "" || len(name) > cache.MaxRegion:
		return false
	case strings.HasPrefix(name, ccf.DatabasePrefix):
		// This node does not use that Redis database. With the size and lifetime of jcs.default
		// it would be a poor replica.
		return false
	}
	// One more replica would keep a change to Mode=exact from ending.
	return !e.mesh.Holders(name).Exact
}

// createOffered creates an on-demand region or a carrier that a peer has, so that a starting node is not ready
// before it holds the region's elements.
func (e *endpoint) createOffered(name string) (created bool) {
	if e.n.onDemand(name) {
		return e.replica(name) != nil
	}
	r := e.n.regions.lookup(name)
	return r != nil && r.group != nil && r.replica(e) != nil
}

// meshDirectory lets the mesh ask discovery in its own words.
type meshDirectory struct {
	*discovery.Discoverer
	e *endpoint
}

func (d meshDirectory) Peers() []mesh.Peer {
	members := d.Members()
	out := make([]mesh.Peer, 0, len(members))
	for _, m := range members {
		if m.ID == 0 && d.e.JavaNode(m.Addrs) {
			continue
		}
		out = append(out, peerOf(m))
	}
	return out
}

func (d meshDirectory) Peer(id cache.NodeID) (mesh.Peer, bool) {
	m, ok := d.Member(id)
	return peerOf(m), ok
}

func peerOf(m discovery.Member) mesh.Peer {
	return mesh.Peer{ID: m.ID, Node: m.Node, Host: m.Host, Service: m.Service, Endpoint: m.Endpoint, PID: m.PID,
		Addrs: m.Addrs, Receive: m.Receive, Heard: m.Heard, Source: m.Source, Stale: m.Stale, Listed: m.Static, Self: m.Self}
}

func (d meshDirectory) Learn(p mesh.Peer) {
	d.Discoverer.Learn(discovery.Member{ID: p.ID, Node: p.Node, Host: p.Host, Service: p.Service, Endpoint: p.Endpoint,
		PID: p.PID, Addrs: p.Addrs, Source: p.Source, Heard: p.Heard, Receive: p.Receive})
}

// Rename has the endpoint be another member, to Java nodes too.
func (d meshDirectory) Rename(id cache.NodeID) {
	if d.e.Java != nil {
		d.e.Java.Requester.Store(int64(id))
	}
	d.Discoverer.Rename(id)
}

func (d meshDirectory) Bind(addr string, id cache.NodeID)     { d.Discoverer.Bind(addr, id) }
func (d meshDirectory) Unreachable(addr string, reason error) { d.Refresh() }

// unidentified is mesh.Config.Unidentified. The inviting host counts until the first link even if it refuses
// connections: it may be restarting, while hosts that this node cannot know of go on with the data.
func (e *endpoint) unidentified() string {
	for _, address := range e.hosts.Required() {
		if e.mesh.Dialer().Led(address) == mesh.NotYet {
			return address
		}
	}
	if e.Java == nil {
		return ""
	}
	return e.Java.Links.Unidentified()
}

// keyCount is mesh.Config.Keys.
func (e *endpoint) keyCount() (sum int64) {
	if e.c.Witness || e.c.Light {
		return -1
	}
	for _, r := range e.n.regions.all() {
		sum += int64(r.Status().Elements)
	}
	return sum
}

// MemberAddresses returns the addresses of the members that discovery knows, by both of the names that a record may have.
func (e *endpoint) MemberAddresses() map[string][]string {
	known := map[string][]string{}
	for _, peer := range e.Net.Discoverer.Members() {
		if peer.ID != 0 && !peer.Stale && len(peer.Addrs) > 0 {
			known[peer.Host+"/"+peer.Service] = peer.Addrs
			known[repair.TwinName(peer.Host, peer.Service, peer.Addrs[0])] = peer.Addrs
		}
	}
	return known
}
