// SPDX-License-Identifier: Apache-2.0

package discovery

import (
	"log/slog"
	"net"
	"strconv"
	"time"

	"lateral/internal/cluster/beacon"
)

// A packetOutcome is the result of processing a packet.
type packetOutcome struct {
	changed      bool   // the members or their addresses have changed
	answer       bool   // an announcement should be sent in reply
	foreign      bool   // the packet is from another cluster
	rejectReason string // why the packet was rejected
}

// handlePacket updates the table with a decoded packet.
func (t *memberTable) handlePacket(now time.Time, from beacon.Source, p Packet) (o packetOutcome) {
	switch {
	case p.ID == t.self.ID:
		t.counts.Own++
		return o
	case p.Cluster != t.self.Cluster:
		t.counts.Foreign++
		o.foreign = true
		return o
	case p.Kind == Withdraw:
		o.changed = t.handleWithdraw(now, p)
		return o
	}
	o.answer = p.Kind == Solicit
	if !p.Receive {
		return o // the sender solicits, but cannot be dialed
	}
	addr, odd := dialAddr(from, p)
	if odd != "" {
		t.counts.Disbelieved++
		o.rejectReason = odd
		return o
	}
	if d, ok := t.gone[p.ID]; ok && p.Seq <= d.seq {
		return packetOutcome{} // the packet was sent before the member's withdrawal, and arrived late
	}
	e, fresh := t.findOrAdd(now, p.ID, Multicast)
	if e == nil {
		o.rejectReason = "too many peers: " + strconv.Itoa(MaxMembers) + " are known, new ones are refused"
		return o
	}
	// Record the sign of life. A packet that is newer than a withdrawal cancels the withdrawal.
	delete(t.gone, p.ID)
	first := e.packet.IsZero()
	e.seen, e.packet, e.m.Heard = now, now, now
	if p.Seq > e.seq {
		e.seq, e.leaving = p.Seq, false
	}
	said := Member{Node: p.Node, Cluster: p.Cluster, Host: p.Host, Service: p.Service, Endpoint: p.Endpoint, PID: int(p.PID), Receive: true}
	renamed := e.m.rename(said)
	t.logFound(e, []string{addr}, from.Interface)
	moved := t.recordAddr(now, e, addr)
	o.changed = fresh || renamed || moved
	// Answer a new member's first packet, so that it learns of this endpoint quickly.
	o.answer = o.answer || first
	return o
}

// handleWithdraw processes a multicast withdrawal. Any host can send such a packet, so a linked
// member is kept until its link has closed too.
func (t *memberTable) handleWithdraw(now time.Time, p Packet) (changed bool) {
	e := t.members[p.ID]
	if e == nil {
		t.depart(now, p.ID, p.Seq) // the withdrawal may have overtaken an announcement
		return false
	}
	if p.Seq < e.seq {
		return false
	}
	e.seq = p.Seq
	if t.links[p.ID] {
		e.leaving = true
		return false
	}
	t.queueLog(slog.LevelInfo, "peer left", "member", displayName(&e.m), "id", p.ID)
	t.remove(now, p.ID)
	return true
}

// dialAddr returns the address at which the sender of p can be dialed, or else the reason why it
// cannot be dialed.
func dialAddr(from beacon.Source, p Packet) (addr, odd string) {
	if p.Port == 0 {
		return "", "it announces no port"
	}
	host := p.Advertise
	if host == "" {
		host = from.Addr.Addr().Unmap().String()
		if !from.Addr.Addr().IsValid() || from.Addr.Addr().IsUnspecified() {
			return "", "it has no source address"
		}
	} else if !validHost(host) {
		return "", "it advertises " + strconv.Quote(host) + ", which can't be dialled"
	}
	addr = net.JoinHostPort(host, strconv.Itoa(int(p.Port)))
	if isLoopback(addr) && !from.Loopback {
		return "", "it announces the loopback address " + addr + " on " + from.Interface + ": check the host name or AdvertiseHost there"
	}
	return addr, ""
}

// rename copies the names and other descriptive fields of a reported member into m, and reports
// whether any changed.
func (m *Member) rename(said Member) bool {
	old := *m
	m.Node, m.Cluster, m.Host, m.Service, m.Endpoint = said.Node, said.Cluster, said.Host, said.Service, said.Endpoint
	m.PID, m.Receive = said.PID, said.Receive
	return old.Node != m.Node || old.Cluster != m.Cluster || old.Host != m.Host || old.Service != m.Service ||
		old.Endpoint != m.Endpoint || old.PID != m.PID || old.Receive != m.Receive
}

// learn records a member as described by its own hello or by another member's report.
func (t *memberTable) learn(now time.Time, m Member) (changed bool) {
	if m.ID == 0 || m.ID == t.self.ID || m.Cluster != "" && m.Cluster != t.self.Cluster {
		return false
	}
	at := now
	if !m.Heard.IsZero() && m.Heard.Before(now) {
		at = m.Heard
	}
	if m.Source == Peer {
		return t.learnFromPeer(now, at, m)
	}
	// A hello comes from the member itself, so it overrides an earlier departure.
	delete(t.gone, m.ID)
	e, fresh := t.findOrAdd(at, m.ID, Link)
	if e == nil {
		return false
	}
	e.seen, e.leaving = now, false
	e.m.Heard = later(e.m.Heard, at)
	changed = e.m.rename(m) || fresh
	t.logFound(e, m.Addrs, "")
	if m.Receive {
		for _, a := range m.Addrs[:min(len(m.Addrs), maxMemberAddrs)] {
			if validAddr(a) && t.recordAddr(at, e, a) {
				changed = true
			}
		}
	}
	return changed
}

// learnFromPeer processes another member's report about m. The report was valid at the time
// reportedAt. It only adds to what this node knows directly.
func (t *memberTable) learnFromPeer(now, reportedAt time.Time, m Member) (changed bool) {
	// Ignore reports about members that have left, and reports that are too old.
	if _, ok := t.gone[m.ID]; ok || now.Sub(reportedAt) >= t.timeout {
		return false
	}
	var addrs []string
	for _, a := range m.Addrs[:min(len(m.Addrs), maxMemberAddrs)] {
		if validAddr(a) {
			addrs = append(addrs, a)
		}
	}
	if t.members[m.ID] == nil && len(addrs) == 0 && len(m.Addrs) > 0 {
		return false
	}
	e, fresh := t.findOrAdd(reportedAt, m.ID, Peer)
	if e == nil {
		return false
	}
	e.seen = later(e.seen, reportedAt)
	e.m.Heard = later(e.m.Heard, reportedAt)
	changed = fresh
	// Take the names from the report only if there is no better source.
	if sourceRank(e.m.Source) <= sourceRank(Peer) || e.m.Host == "" {
		changed = e.m.rename(m) || changed
	}
	t.logFound(e, addrs, "")
	for _, a := range addrs {
		var added bool
		if e.addrs, added = putAddr(e.addrs, a, reportedAt); added {
			changed = true
		}
		if _, moved := t.leadsHere(now, a); moved {
			changed = true
		}
		// Assign a configured address to this member only if it has not led anywhere yet.
		for _, s := range t.seeds {
			if s.addr == a && s.id == 0 && !s.own {
				s.id, changed = m.ID, true
			}
		}
	}
	return changed
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
