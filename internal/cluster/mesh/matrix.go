// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// learnMembers stores what a peer sent about the members that it is linked with, and passes it to the
// directory.
func (m *Mesh) learnMembers(up []memberInfo) {
	for _, s := range up {
		if s.ID == id(m.ID()) || s.ID == 0 || s.check() != nil {
			continue
		}
		m.memberInfos.mu.Lock()
		if m.memberInfos.byID == nil {
			m.memberInfos.byID = map[cache.NodeID]memberInfo{}
		}
		if old, ok := m.memberInfos.byID[cache.NodeID(s.ID)]; ok && s.Addr == "" {
			s.Addr = old.Addr // a peer on another host is sent no loopback address: keep the known one
			m.memberInfos.byID[cache.NodeID(s.ID)] = s
			s.Addr = ""
		} else if ok || len(m.memberInfos.byID) < maxMembers {
			m.memberInfos.byID[cache.NodeID(s.ID)] = s
		}
		m.memberInfos.mu.Unlock()
		m.addToDirectory(&s)
	}
}

func (m *Mesh) addToDirectory(s *memberInfo) {
	if s.Addr == "" || s.LightPeer {
		return
	}
	addrs := s.dialable(s.Addr)
	m.c.Directory.Learn(Peer{ID: cache.NodeID(s.ID), Node: cache.NodeID(s.Node), Host: s.Host, Service: s.Service,
		Endpoint: s.Endpoint, PID: s.PID, Addrs: addrs, Receive: s.Port != 0, Heard: time.Now(), Source: "peer"})
}

// unknownMembers returns the members that this node cannot dial yet with what it knows from links,
// discovery and peers.
func (m *Mesh) unknownMembers(ids []cache.NodeID) (out []cache.NodeID) {
	for _, n := range ids {
		if n == m.ID() || m.memberList.HasLink(n) {
			continue
		}
		if p, ok := m.c.Directory.Peer(n); ok && (len(p.Addrs) > 0 || !p.Receive) {
			continue
		}
		if s, ok := m.memberInfos.get(n); !ok || s.Addr == "" && s.isDialled() {
			out = append(out, n)
		}
	}
	return out
}

// refreshDirectory repeats to the directory which members a peer is linked with and this node is not,
// and asks one of these peers for their current addresses. It drops the names of members that
// no peer is linked with. Members that appear in no row at all any more came from a row older
// than their goodbye, and are retracted.
func (m *Mesh) refreshDirectory() {
	linked, rows := map[cache.NodeID]bool{m.ID(): true}, m.memberList.Linked()
	for _, p := range rows {
		linked[p.id] = true
	}
	missed := map[cache.NodeID]*Member{}
	for _, p := range rows {
		p.mu.Lock()
		for n := range p.row.up {
			if !linked[n] {
				missed[n] = p
			}
		}
		p.mu.Unlock()
	}
	m.memberInfos.mu.Lock()
	for n := range m.memberInfos.byID {
		if missed[n] == nil {
			delete(m.memberInfos.byID, n)
		}
	}
	m.memberInfos.mu.Unlock()
	m.retract()
	m.dropUnlisted()
	for n, p := range missed {
		if s, ok := m.memberInfos.get(n); ok {
			m.addToDirectory(&s)
		}
		if l := p.Link(); l != nil && l.queueQueries([]cache.NodeID{n}, nil) {
			l.rowDue.Store(true)
			l.Out.Wake()
		}
	}
}

// retract withdraws from the directory members without a link here that were learned from rows
// and are no longer in any row, neither as linked nor as missing.
func (m *Mesh) retract() {
	for _, n := range m.unmentioned(m.memberList.All()) {
		m.c.Directory.Retract(n)
	}
}

// unmentioned returns the members of the directory that have no link here, and are in none of the rows of some peers.
func (m *Mesh) unmentioned(peers []*Member) (ids []cache.NodeID) {
	for _, known := range m.c.Directory.Peers() {
		if known.ID == 0 || m.memberList.HasLink(known.ID) {
			continue
		}
		if !slices.ContainsFunc(peers, func(p *Member) bool { return p.rowMentions(known.ID) }) {
			ids = append(ids, known.ID)
		}
	}
	return ids
}

// rowMentions reports whether the row of a peer that has not said goodbye contains a member.
func (p *Member) rowMentions(n cache.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, up := p.row.up[n]
	_, down := p.row.down[n.String()]
	return !p.left && (up || down)
}

// A row lists one node's links: those that are up, and the reasons why others are not. Every
// node sends its own row to all linked peers, so each node has the whole matrix.
//
// Only differences are sent, and they are collected first: when a cluster of N starts, each
// node's row changes N times, and N×N×N whole rows would cost more than everything else at the
// start. Rows name members by id; a node asks one peer for the details of a member that
// discovery has not reported.
type row struct {
	up   map[cache.NodeID]struct{}
	down map[string]string // id, or address while no id is known → reason
}

// Changes of a row are collected for this long before they are sent; longer with more links.
const (
	rowPause        = 10 * time.Millisecond
	rowPausePerLink = 2 * time.Millisecond
)

// directoryRefreshInterval is how often the directory is reminded of members without a link here that are
// in a peer's row. It drops members without news after a while; but a member that is linked
// with a peer is alive, and without multicast the rows are the only source.
const directoryRefreshInterval = 5 * time.Second

// publishRows makes every link send the changes of this node's row, at a limited rate.
func (m *Mesh) publishRows(ctx context.Context) error {
	again := time.NewTicker(directoryRefreshInterval)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-again.C:
			m.refreshDirectory()
			continue
		case <-m.rowPoke:
		}
		links := m.memberList.Linked()
		sleep.For(ctx, rowPause+time.Duration(len(links))*rowPausePerLink)
		m.updateOwnRow()
		for _, l := range m.memberList.Links() {
			l.rowDue.Store(true)
			l.Out.Wake()
		}
	}
}

// apply applies a peer's row frame and returns the members that it named by id.
func (r *row) apply(f *rowFrame) (named []cache.NodeID) {
	if f.Whole || r.up == nil {
		*r = row{up: map[cache.NodeID]struct{}{}, down: map[string]string{}}
	}
	for _, n := range decodeIDs(f.IDs) {
		if len(r.up) < maxMembers && n != 0 {
			r.up[n] = struct{}{}
			named = append(named, n)
		}
	}
	for i := range f.Up {
		if s := &f.Up[i]; len(r.up) < maxMembers && s.ID != 0 && s.check() == nil {
			r.up[cache.NodeID(s.ID)] = struct{}{}
		}
	}
	for _, n := range f.Gone {
		delete(r.up, cache.NodeID(n))
	}
	for k, why := range f.Down {
		k = Clean(k, MaxName)
		if why == "" {
			delete(r.down, k)
		} else if len(r.down) < maxMembers {
			r.down[k] = Clean(why, maxCause)
		}
	}
	return named
}

// handleRow stores the peer's row and learns of members from it.
func (l *Link) handleRow(s *Payload) error {
	var f rowFrame
	if err := s.JSON(&f); err != nil {
		return err
	}
	l.peer.mu.Lock()
	named := l.peer.row.apply(&f)
	l.peer.heard = time.Now()
	l.peer.mu.Unlock()
	if len(f.Down)+len(f.Gone) > 0 {
		l.m.On.LinkMissed.emit()
		l.m.dropUnlisted()
	}
	l.m.learnMembers(f.Up[:min(len(f.Up), maxMembers)])
	l.m.On.MembersReported.emit() // before a lease that follows the row
	if l.queueQueries(l.m.unknownMembers(named), decodeIDs(f.Who)) {
		l.rowDue.Store(true)
		l.Out.Wake()
	}
	return nil
}

// queueQueries queues members to ask the peer about, and those that the peer asked about. It
// reports whether there are any.
func (l *Link) queueQueries(of, asked []cache.NodeID) bool {
	if len(of)+len(asked) == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.idsToQuery)+len(of) <= maxMembers {
		l.idsToQuery = append(l.idsToQuery, of...)
	}
	if len(l.idsQueried)+len(asked) <= maxMembers {
		l.idsQueried = append(l.idsQueried, asked...)
	}
	return true
}

// decodeIDs and encodeIDs convert ids to bytes and back: as text they would take twice the space.
func decodeIDs(b []byte) (out []cache.NodeID) {
	for ; len(b) >= 8 && len(out) < maxMembers; b = b[8:] {
		out = append(out, cache.NodeID(binary.BigEndian.Uint64(b)))
	}
	return out
}

// Misses returns those of the peers with which p has reported that it has no link.
func (p *Member) Misses(byID map[string]*Member) (missed []*Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id := range p.row.down {
		other := byID[id]
		if other == nil {
			continue
		}
		if _, up := p.row.up[other.id]; !up {
			missed = append(missed, other)
		}
	}
	return missed
}
