// SPDX-License-Identifier: Apache-2.0

package link

import (
	"maps"
	"net"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// Status returns the connections with Java nodes, outgoing ones first. down maps the address of
// each unconnected node to the reason.
func (l *Links) Status() (links []cache.LinkStatus, down map[string]string) {
	down = map[string]string{}
	for _, p := range l.list() {
		if l.c.ListenOnly {
			// a listen-only endpoint has no outgoing connections; see reportUnconnected
			continue
		}
		if st, why := p.status(); why != "" {
			down[p.addr] = why
		} else {
			links = append(links, st)
		}
	}
	in := l.inboundConns()
	if l.c.ListenOnly {
		l.reportUnconnected(in, down)
	}
	var came []cache.LinkStatus
	for _, c := range in {
		if st, ok := c.status(); ok {
			came = append(came, st)
		}
	}
	slices.SortFunc(came, func(a, b cache.LinkStatus) int { return a.Since.Compare(b.Since) })
	return append(links, came...), down
}

// reportUnconnected adds an entry to the map for each node that has announced itself but has not
// connected to this listen-only endpoint. JCS 1.3 uses a different ID in its datagrams than on its
// connections, so a node is reported only if its host also has fewer connections than announced
// nodes.
func (l *Links) reportUnconnected(in []*inboundConn, down map[string]string) {
	from, ids := map[string]int{}, map[int64]bool{}
	for _, c := range in {
		from[host(c.conn.RemoteAddr().String())]++
		ids[c.requesterID()] = true
	}
	wanting := map[string]int{}
	for _, p := range l.list() {
		if !jcs.IsObserver(p.id()) {
			wanting[host(p.addr)]++
		}
	}
	for _, p := range l.list() {
		if h := host(p.addr); !jcs.IsObserver(p.id()) && !ids[p.id()] && from[h] < wanting[h] {
			down[p.addr] = "its datagrams arrive, but it has not connected and sends this node no changes (JCS 2 finds no nodes by discovery: list this node in its TcpServers)"
		}
	}
}

func (p *peer) status() (st cache.LinkStatus, why string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		if p.downReason == "" {
			return st, "not dialled yet"
		}
		return st, p.downReason
	}
	st = cache.LinkStatus{To: cache.Party{Host: host(p.addr), Service: serviceOf(p.requester), Addr: p.addr}, Local: p.conn.LocalAddr().String(),
		PeerID: peerID(p.requester), Remote: p.conn.RemoteAddr().String(), Direction: "out", Protocol: p.gen.Family, Since: p.since, Regions: []string{}}
	st.Lag = p.l.c.Log.Lag(p.acked.Load(), p.l.c.Now().UnixMilli())
	for _, r := range p.l.c.Regions() {
		if p.configured || p.regions[r.Name()] {
			st.Regions = append(st.Regions, r.Name())
		}
	}
	slices.Sort(st.Regions)
	return st, ""
}

func (in *inboundConn) status() (st cache.LinkStatus, ok bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.gen == nil {
		return st, false // no message yet
	}
	from := in.conn.RemoteAddr().String()
	return cache.LinkStatus{To: cache.Party{Host: host(from), Service: serviceOf(in.requester), Addr: from}, PeerID: peerID(in.requester), Local: in.conn.LocalAddr().String(), Remote: from,
		Direction: "in", Protocol: in.gen.Family, Since: in.since, Skew: -in.behind, Regions: slices.Sorted(maps.Keys(in.regions))}, true
}

// peerID formats a requester id; "" if it is unknown.
func peerID(requester int64) string {
	if requester == 0 {
		return ""
	}
	return requesterText(requester)
}

// serviceOf returns the service name to display for a peer: "observer" for a listen-only Lateral
// node, and otherwise "Java".
func serviceOf(requester int64) string {
	if jcs.IsObserver(requester) {
		return "observer"
	}
	return "Java"
}

func host(addr string) string {
	if h, _, err := net.SplitHostPort(addr); err == nil {
		return h
	}
	return addr
}
