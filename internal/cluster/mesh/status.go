// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// Status returns the state of the endpoint and of its peers, as seen from here.
func (m *Mesh) Status() cache.EndpointStatus {
	st := cache.EndpointStatus{Endpoint: m.c.Endpoint, ID: m.ID().String(), Cluster: m.c.Cluster, Group: m.c.Group,
		Log: m.c.Log.Status(), Counters: m.counters.export(), Links: []cache.LinkStatus{}}
	if m.c.Listener != nil {
		st.Listen = m.c.Listener.Addr().String()
	}
	// The members are this node, the peers from discovery, and the members that only other peers
	// have reported.
	st.Members = append(st.Members, cache.Member{ID: st.ID, Node: m.c.Node.String(), Host: m.c.Host, Service: m.c.Service,
		Endpoint: m.c.Endpoint, Addr: st.Listen, PID: m.c.PID, Source: "self", Heard: time.Now(), Receive: m.c.Receive})
	for _, p := range m.c.Directory.Peers() {
		if p.ID == m.ID() {
			continue
		}
		// Discovery hears of a peer only by multicast and when a link comes up.
		if member := m.memberList.Find(p.ID); member != nil {
			if heard := member.lastHeard(); heard.After(p.Heard) {
				p.Heard = heard
			}
		}
		st.Members = append(st.Members, memberStatus(p))
	}
	st.Members = append(st.Members, m.knownToPeers(st.Members)...)
	st.Members = m.withoutOtherLightPeers(st.Members)
	// The matrix has one row per linked peer, plus this node's own row.
	own := cache.Row{ID: st.ID, Heard: time.Now(), Up: []string{}, Down: m.dialer.Failures()}
	for _, l := range m.memberList.Links() {
		st.Links = append(st.Links, m.linkStatus(l))
		own.Up = append(own.Up, l.peer.id.String())
		st.Matrix = append(st.Matrix, l.peer.matrixRow())
	}
	st.Matrix = append(st.Matrix, own)
	st.Stable = m.stableStatus()
	m.On.Status.emit(&st)
	slices.SortFunc(st.Links, func(a, b cache.LinkStatus) int {
		return cmp.Or(cmp.Compare(a.To.Host, b.To.Host), cmp.Compare(a.To.Service, b.To.Service), cmp.Compare(a.To.Endpoint, b.To.Endpoint))
	})
	slices.SortFunc(st.Matrix, func(a, b cache.Row) int { return cmp.Compare(a.ID, b.ID) })
	return st
}

// knownToPeers returns the members that linked peers report a link with, but that are not among the
// given members because discovery has no address for them.
func (m *Mesh) knownToPeers(listed []cache.Member) (out []cache.Member) {
	known := make(map[string]bool, len(listed))
	for i := range listed {
		known[listed[i].ID] = true
	}
	for _, p := range m.memberList.Linked() {
		p.mu.Lock()
		up, heard := slices.Collect(maps.Keys(p.row.up)), p.heard
		p.mu.Unlock()
		for _, n := range up {
			if known[n.String()] || m.frontier.Ended(n) {
				continue
			}
			known[n.String()] = true
			s, _ := m.memberInfos.get(n)
			out = append(out, memberStatus(Peer{ID: n, Node: cache.NodeID(s.Node), Host: s.Host, Service: s.Service, Endpoint: s.Endpoint, PID: s.PID,
				Receive: s.isDialled(), Heard: heard, Source: "peer"}))
		}
	}
	return out
}

func memberStatus(p Peer) cache.Member {
	c := cache.Member{Host: p.Host, Service: p.Service, Endpoint: p.Endpoint, PID: p.PID, Source: p.Source, Heard: p.Heard,
		Stale: p.Stale, Receive: p.Receive}
	if p.ID != 0 {
		c.ID, c.Node = p.ID.String(), p.Node.String()
	}
	if len(p.Addrs) > 0 {
		c.Addr, c.Also = p.Addrs[0], p.Addrs[1:]
	}
	return c
}

// lastHeard returns when data last arrived on a link from the peer, or the zero time.
func (p *Member) lastHeard() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.active != nil {
		return time.Now().Add(-p.active.Silence())
	}
	return p.lastDataAt
}

// matrixRow returns the peer's latest report of its links.
func (p *Member) matrixRow() cache.Row {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := cache.Row{ID: p.id.String(), Heard: p.heard, Up: []string{}, Down: maps.Clone(p.row.down)}
	for id := range p.row.up {
		r.Up = append(r.Up, id.String())
	}
	slices.Sort(r.Up)
	return r
}

func (m *Mesh) linkStatus(l *Link) cache.LinkStatus {
	st := cache.LinkStatus{From: party(m.self, l.conn.LocalAddr().String()), To: l.Party(), PeerID: l.peer.id.String(),
		Local: l.conn.LocalAddr().String(), Remote: l.conn.RemoteAddr().String(), Direction: l.direction(),
		Protocol: "mesh", Since: l.since, Skew: time.Duration(l.peer.skew.Load()), Regions: []string{}}
	if l.peerHello.Receive {
		st.Lag = m.c.Log.Lag(l.peer.acked.Load(), m.c.Now().UnixMilli())
	}
	st.Behind, st.Travel = m.replicationLag(l.peer.id), l.peer.latency.status()
	if n := l.peerHello.Siblings; len(n) <= maxSiblings {
		st.Siblings = n
	}
	// List the regions that both ends have, and note where their modes differ.
	theirs := l.peer.sharedRegions()
	for _, r := range m.c.Regions() {
		if theirs[r.Name()] != "" {
			st.Regions = append(st.Regions, r.Name())
			if theirs[r.Name()] != r.Mode() {
				if st.Differ == nil {
					st.Differ = map[string]string{}
				}
				st.Differ[r.Name()] = theirs[r.Name()].String()
			}
		}
	}
	slices.Sort(st.Regions)
	st.Differences, st.Trouble = m.differences(l), l.peer.trouble(l)
	return st
}

func (c *counters) export() map[string]int64 {
	return map[string]int64{
		"dialled": c.dialled.Load(), "accepted": c.accepted.Load(), "refused": c.refused.Load(), "protocol_errors": c.bad.Load(),
		"duplicate_links": c.duplicates.Load(), "gaps": c.gaps.Load(), "resumes": c.resumes.Load(), "fallen_cursors": c.fallen.Load(),
		"frames_in": c.framesIn.Load(), "bytes_in": c.bytesIn.Load(), "bytes_out": c.bytesOut.Load(), "unapplied": c.unapplied.Load(), "refused_clock": c.skewed.Load(),
		"messages_in": c.messagesIn.Load(), "messages_out": c.messagesOut.Load(), "messages_dropped": c.messagesDropped.Load(),
	}
}
