// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/converge"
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

// versionAgeMillis returns how many ms ago the version time t was, or -1 if t is 0.
func (m *Mesh) versionAgeMillis(t uint64) int64 {
	if t == 0 {
		return -1
	}
	return max(m.c.Now().UnixMilli()-cache.Stamp{Time: t}.UnixMilli(), 0)
}

// replicationLag returns two ages in ms. Millis is how far the member is behind in receiving all
// members' writes. Heard is how far this node is behind in receiving that member's writes.
func (m *Mesh) replicationLag(id cache.NodeID) cache.Behind {
	heard, told := m.frontier.Progress(id)
	return cache.Behind{Millis: m.versionAgeMillis(told), Heard: m.versionAgeMillis(heard)}
}

func (m *Mesh) stableStatus() (st cache.StableStatus) {
	s := m.Stable()
	st.Known, st.Millis = s != 0, max(m.versionAgeMillis(s), 0)
	id, linked := m.slowestMember()
	if p := m.firstUnmetPeer(); p != nil {
		if st.Holder = strings.Join(p.Addrs, ", "); p.Host != "" {
			st.Holder = p.Host + "/" + p.Service + "." + p.Endpoint
		}
	} else if id != 0 {
		st.Holder, st.Linked = m.memberList.NameOf(id), linked
	}
	return st
}

// slowestMember returns the member that is furthest behind, and so delays the purging of
// tombstones. It also reports whether that member is linked. A member without a link is preferred,
// because the linked members may be waiting for it too.
func (m *Mesh) slowestMember() (id cache.NodeID, linked bool) {
	up := map[cache.NodeID]bool{m.ID(): true}
	for _, p := range m.memberList.Linked() {
		up[p.id] = true
	}
	set, _, _, _ := m.frontier.Set()
	least := uint64(math.MaxUint64)
	for _, s := range set {
		if heard, _ := m.frontier.Progress(s.ID); !up[s.ID] && s.Standing != converge.Gone && heard < least {
			id, least = s.ID, heard
		}
	}
	if id != 0 {
		return id, false
	}
	id, _ = m.frontier.SlowestMember()
	return id, true
}

// Silence returns the longest period for which removals by a linked peer may not have reached this
// node. ok is false if the period is unknown for any linked peer.
func (m *Mesh) Silence() (d time.Duration, ok bool) {
	for _, p := range m.memberList.Linked() {
		if !m.isCounted(p) {
			continue
		}
		heard := m.replicationLag(p.id).Heard
		if heard < 0 {
			return 0, false
		}
		d = max(d, time.Duration(heard)*time.Millisecond)
	}
	return d, true
}

// Vitals is the part of Status that is cheap enough to be read several times a second: its
// cost is linear in the number of peers, and independent of the number of regions.
type Vitals struct {
	Heartbeat time.Duration
	Stable    cache.StableStatus
	Links     []LinkVitals

	Refused, ProtocolErrors, BytesOut int64
}

// LinkVitals describes a link, or a member whose link is missing.
type LinkVitals struct {
	Peer    string // host/service, or an address
	Node    cache.NodeID
	Down    string        // why there is no link; if it is set, the fields below are zero
	Silence time.Duration // time since the peer's last heartbeat
	Delay   time.Duration // the last round trip, or the age of the oldest unacknowledged change
	Times   cache.Histogram
	Link    *Link
}

// Vitals returns the state of this endpoint's own links.
func (m *Mesh) Vitals() Vitals {
	// From the first call on, the mesh watches for pauses of this process, which would
	// distort the measurements.
	if !m.monitored.Swap(true) {
		sleep.Wake(m.pausePoke)
	}
	v := Vitals{Heartbeat: m.c.Heartbeat, Stable: m.stableStatus(),
		Refused: m.counters.refused.Load(), ProtocolErrors: m.counters.bad.Load(), BytesOut: m.counters.bytesOut.Load()}
	up := map[cache.NodeID]bool{m.ID(): true}
	for _, l := range m.memberList.Links() {
		up[l.peer.id] = true
		if l.Role() != cache.RemovedPeer { // A removed host's problems do not affect the cluster's health.
			v.Links = append(v.Links, l.vitals())
		}
	}
	// Add an entry for each known peer whose link is missing.
	reasons := m.dialer.Failures()
	for _, p := range m.c.Directory.Peers() {
		if up[p.ID] {
			continue
		}
		why, name := reasons[p.ID.String()], p.Host+"/"+p.Service
		for _, a := range p.Addrs {
			why = cmp.Or(why, reasons[a])
		}
		if p.Service == "" {
			name = strings.Join(p.Addrs, ", ")
		}
		if why != "" { // Without a reason, the first dial is still in progress.
			v.Links = append(v.Links, LinkVitals{Peer: name, Node: p.Node, Down: why})
		}
	}
	return v
}

func (l *Link) vitals() LinkVitals {
	h := &l.peerHello
	v := LinkVitals{Peer: h.Host + "/" + h.Service, Node: cache.NodeID(h.Node), Silence: time.Since(l.since), Link: l}
	l.mu.Lock()
	received := l.pong.received
	l.mu.Unlock()
	if !received.IsZero() {
		v.Silence = l.m.c.Now().Sub(received)
	}
	c := &l.peer.latency
	c.mu.Lock()
	v.Delay, v.Times = c.last, c.all.cumulative()
	c.mu.Unlock()
	if h.Receive {
		// An unacknowledged change that is older than the last measurement reveals a larger delay.
		acked, pending := l.peer.acked.Load(), 0
		l.m.samples.forEachBetween(acked, math.MaxUint64, func(at time.Time) {
			pending++
			v.Delay = max(v.Delay, time.Since(at))
		})
		if pending == maxSamples { // Older samples have been overwritten, so get the lag from the log.
			v.Delay = max(v.Delay, time.Duration(l.m.c.Log.Lag(acked, l.m.c.Now().UnixMilli()).Millis)*time.Millisecond)
		}
	}
	// A delay longer than the link's age stems from the outage before it. The peer is catching up,
	// not slow.
	if v.Delay > time.Since(l.since) {
		v.Delay = 0
	}
	// Do not blame the peer for a pause of this process.
	running := l.m.pauses.Running(l.m.c.Now())
	v.Delay, v.Silence = min(v.Delay, running), min(v.Silence, running)
	return v
}
