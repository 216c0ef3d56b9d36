// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// learnMembers stores the details that a peer sent about its linked members, and passes them to the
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
			// Peers on other hosts send no loopback addresses, so keep the known address.
			s.Addr = old.Addr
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

// unknownMembers returns the IDs for which this node needs an address, but has none from links,
// discovery or peers.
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

// refreshDirectory keeps the directory current about members that are linked with a peer but not
// with this node. It reports them again so that they do not expire, and asks a peer for each
// member's current address.
//
// It also retracts members that no peer mentions any more. Those were learned from a report that
// predates their goodbye.
func (m *Mesh) refreshDirectory() {
	linked, rows := map[cache.NodeID]bool{m.ID(): true}, m.memberList.Linked()
	for _, p := range rows {
		linked[p.id] = true
	}
	// For each member without a link here, pick one peer that has a link with it.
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
	// Cached details are needed only for those members.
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

// retract removes from the directory the unlinked members that were known only from peers' link
// reports (rows), and that no peer mentions any more.
func (m *Mesh) retract() {
	for _, n := range m.unmentioned(m.memberList.All()) {
		m.c.Directory.Retract(n)
	}
}

// unmentioned returns the directory's members that have no link with this node, and that none of
// the given peers lists in its link report (row).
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

// rowMentions reports whether the peer's latest link report (row) lists member n, as either linked
// or down. It returns false once the peer has said goodbye.
func (p *Member) rowMentions(n cache.NodeID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, up := p.row.up[n]
	_, down := p.row.down[n.String()]
	return !p.left && (up || down)
}

// A row lists one node's links that are up, and the reasons why its other links are down. Every
// node sends its own row to all linked peers, so each node has the whole link matrix.
//
// Only batched differences are sent. When a cluster of N nodes starts, each node's row changes N
// times, and sending N×N×N whole rows would dominate the cost of startup. Rows list members by ID;
// a node asks one peer for the details of a member that discovery has not reported.
type row struct {
	up   map[cache.NodeID]struct{}
	down map[string]string // member ID, or address if the ID is unknown → why there is no link
}

// Changes to this node's links are batched for rowPause, plus rowPausePerLink for each link, before
// they are reported to the peers.
const (
	rowPause        = 10 * time.Millisecond
	rowPausePerLink = 2 * time.Millisecond
)

// directoryRefreshInterval is how often the directory is reminded of members that are linked with a
// peer but not with this node. The directory expires members that it has not heard of for a while,
// and without multicast the peers' reports are the only sign that these members are alive.
const directoryRefreshInterval = 5 * time.Second

// publishRows reports the changes to this node's links to all peers, at a limited rate. It also
// refreshes the directory periodically.
func (m *Mesh) publishRows(ctx context.Context) error {
	again := time.NewTimer(directoryRefreshInterval)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-again.C:
			again.Reset(sleep.Aligned(directoryRefreshInterval))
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

// apply updates the row from a peer's row frame. It returns the members that the frame listed by ID
// only.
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
			r.down[k] = Clean(why, MaxCause)
		}
	}
	return named
}

// handleRow stores the peer's report of its links, learns of new members from it, and queues
// queries about unknown members.
func (l *Link) handleRow(s *Payload) error {
	var f rowFrame
	if err := s.JSON(&f); err != nil {
		return err
	}
	if forget := l.m.dialer.former.Forget; f.Forget != "" && forget != nil && l.Role() != cache.RemovedPeer {
		forget(f.Forget)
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
	// Emit this synchronously, so that package lease knows these members before it handles the
	// peer's next frame.
	l.m.On.MembersReported.emit()
	if l.queueQueries(l.m.unknownMembers(named), decodeIDs(f.Who)) {
		l.rowDue.Store(true)
		l.Out.Wake()
	}
	return nil
}

// queueQueries queues two lists of member IDs for the next row frame. This node asks the peer for
// the details of toQuery, and answers with the details of toAnswer. It reports whether either list
// is non-empty.
func (l *Link) queueQueries(toQuery, toAnswer []cache.NodeID) bool {
	if len(toQuery)+len(toAnswer) == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.idsToQuery)+len(toQuery) <= maxMembers {
		l.idsToQuery = append(l.idsToQuery, toQuery...)
	}
	if len(l.idsQueried)+len(toAnswer) <= maxMembers {
		l.idsQueried = append(l.idsQueried, toAnswer...)
	}
	return true
}

// decodeIDs decodes up to maxMembers IDs of 8 bytes each. IDs are sent as bytes because text would
// take twice the space.
func decodeIDs(b []byte) (out []cache.NodeID) {
	for ; len(b) >= 8 && len(out) < maxMembers; b = b[8:] {
		out = append(out, cache.NodeID(binary.BigEndian.Uint64(b)))
	}
	return out
}

// UnreachablePeers returns the members that p has reported having no link with. Only members in
// byID, which is keyed by the ID as a string, are considered.
func (p *Member) UnreachablePeers(byID map[string]*Member) (missed []*Member) {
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
