// SPDX-License-Identifier: Apache-2.0

package node

import (
	"net/netip"
	"slices"

	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/discovery"
	"lateral/internal/mesh"
)

// bound returns the regions that are bound to this endpoint, with the carriers of its exact ones.
func (e *endpoint) bound() []*Region {
	all := e.n.regions.all()
	carriers := e.carriers(all)
	return append(slices.DeleteFunc(all, func(b *Region) bool { return !slices.Contains(b.endpoints, e) }), carriers...)
}

// regions is bound, for the mesh.
func (e *endpoint) regions() (out []mesh.Region) {
	for _, b := range e.bound() {
		out = append(out, b)
	}
	return out
}

// region returns a region if it is bound to this endpoint, making it if
// jcs.default binds new ones here.
func (e *endpoint) region(name string) (mesh.Region, bool) {
	settings, declared := e.n.ccf.Region(name)
	if coherence.Mode(settings.Mode).Consensus() {
		carrier := e.carrierOf(name)
		if carrier == nil {
			return nil, false
		}
		return carrier, true
	}
	if !declared && !e.n.HasRegion(name) && e.mesh.Holders(name).Exact {
		return nil, false // one more replica would keep the change to Mode=exact from ending
	}
	if !slices.Contains(settings.Auxiliaries, e.name) || !declared && (name == "" || len(name) > cache.MaxRegion || e.n.foreignDatabase(name)) {
		return nil, false
	}
	b, err := e.n.regions.get(name)
	if err != nil {
		return nil, false
	}
	return b, true
}

// offered creates an on-demand region or a carrier that a peer has, so that a starting node is not ready
// before it holds the region's elements.
func (e *endpoint) offered(name string) (created bool) {
	if e.n.onDemand(name) {
		_, created = e.region(name)
	}
	return created || e.carrierOf(name) != nil
}

// advertise is the host that peers are told to dial: without it they take the
// address that our links come from, which is another's where a listener is
// bound to one of several addresses of a machine.
func (e *endpoint) advertise() string {
	if a, err := netip.ParseAddr(e.c.TcpListenerHost); e.c.AdvertiseHost == "" && err == nil && !a.IsUnspecified() {
		return a.String()
	}
	return e.c.AdvertiseHost
}

// directory lets the mesh ask discovery in its own words.
type directory struct {
	*discovery.Discoverer
	e *endpoint
}

func (d directory) Peers() []mesh.Peer {
	members := d.Members()
	out := make([]mesh.Peer, 0, len(members))
	for _, m := range members {
		if m.ID == 0 && d.e.javaNode(m.Addrs) {
			continue
		}
		out = append(out, peerOf(m))
	}
	return out
}

func (d directory) Peer(id cache.NodeID) (mesh.Peer, bool) {
	m, ok := d.Member(id)
	return peerOf(m), ok
}

func peerOf(m discovery.Member) mesh.Peer {
	return mesh.Peer{ID: m.ID, Node: m.Node, Host: m.Host, Service: m.Service, Endpoint: m.Endpoint, PID: m.PID,
		Addrs: m.Addrs, Receive: m.Receive, Heard: m.Heard, Source: m.Source, Stale: m.Stale, Listed: m.Static, Self: m.Self}
}

func (d directory) Learn(p mesh.Peer) {
	d.Discoverer.Learn(discovery.Member{ID: p.ID, Node: p.Node, Host: p.Host, Service: p.Service, Endpoint: p.Endpoint,
		PID: p.PID, Addrs: p.Addrs, Source: p.Source, Heard: p.Heard, Receive: p.Receive})
}

// Rename has the endpoint be another member, to Java nodes too.
func (d directory) Rename(id cache.NodeID) {
	if d.e.java != nil {
		d.e.java.requester.Store(int64(id))
	}
	d.Discoverer.Rename(id)
}

func (d directory) Bind(addr string, id cache.NodeID)     { d.Discoverer.Bind(addr, id) }
func (d directory) Unreachable(addr string, reason error) { d.Refresh() }
