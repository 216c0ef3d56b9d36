// SPDX-License-Identifier: Apache-2.0

package consensus

import "slices"

// Two members that cannot reach each other directly send their messages through a third member that
// both can reach. A message is relayed at most once and takes only one route, so it is never
// duplicated. Announcements are also sent directly, to detect when the direct link works again.

// A relayRoute holds the address of a process (to), and of the relay through which its messages are
// sent (via).
type relayRoute struct{ to, via Addr }

// hearsDirectly reports whether announcements from p are arriving without a relay.
func (m *member) hearsDirectly(p *peer) bool {
	return p.direct && m.ticks-p.heardDirectly <= reachTicks && slices.Contains(m.linked, p.addr())
}

// relayable returns the processes to which this member can relay messages.
func (m *member) relayable() (all []Addr) {
	for _, p := range m.peers {
		if m.hearsDirectly(p) {
			all = append(all, p.addr())
		}
	}
	return all
}

func (m *member) talksDirectly(p *peer) bool {
	return m.hearsDirectly(p) && slices.Contains(p.Hears, m.Addr)
}

// route recomputes the relay routes for the next tick. It prefers relays that are in sync and not
// leaving.
func (m *member) route() {
	m.detours = m.detours[:0]
	m.routeThrough(func(via *peer) bool { return via.Current && !via.Leaving })
	m.routeThrough(func(*peer) bool { return true })
}

func (m *member) routeThrough(suits func(*peer) bool) {
	for _, via := range m.peers {
		if !m.talksDirectly(via) || !suits(via) {
			continue
		}
		for _, to := range via.Hears {
			if m.needsDetour(to, via.addr()) {
				m.detours = append(m.detours, relayRoute{to, via.addr()})
			}
		}
	}
}

func (m *member) needsDetour(to, via Addr) bool {
	if _, routed := m.detourTo(to); routed || to == m.Addr {
		return false
	}
	p := m.peerAt(to)
	isNew := p == nil || m.ticks-p.met <= reachTicks
	switch {
	// Use no relay for a new direct link, because its first announcements may still be in flight.
	case isNew && slices.Contains(m.linked, to):
		return false
	case !m.heardWithin(p, reachTicks):
		return true
	}
	return !m.talksDirectly(p) && slices.Contains(p.Hears, via)
}

func (m *member) detourTo(to Addr) (via Addr, ok bool) {
	for _, d := range m.detours {
		if d.to == to {
			return d.via, true
		}
	}
	return 0, false
}

func (m *member) hasRoute(to Addr) bool {
	_, routed := m.detourTo(to)
	return routed || slices.Contains(m.linked, to)
}

func (m *member) sendThrough(via, to Addr, msg *message) {
	m.send(via, &message{kind: kindRelay, from: m.process(), to: uint64(to) << incarnationBits, inner: msg})
}

// receiveRelayed handles a relay message. It forwards the inner message if that is for another
// process, and otherwise processes it.
func (m *member) receiveRelayed(msg *message) {
	to := addrOf(msg.to)
	switch {
	case to != m.Addr:
		m.sendThrough(to, to, msg.inner)
	case msg.inner.kind == kindAnnouncement:
		m.handleAnnouncement(msg.inner.from, msg.inner.group, msg.inner.announcement)
	default:
		m.receive(msg.inner)
	}
}
