// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// An address says where to dial a member, but does not identify the member. So another process at
// the address of an unreachable member proves nothing: the address may float between hosts, may
// have been reassigned, or may belong to a load balancer or a NAT gateway. findSuccessor describes
// the ways in which a successor proves that a process has exited.

// A dialResult is the outcome of the last dial to an address.
type dialResult struct {
	id         cache.NodeID // the endpoint that answered; 0 if none
	refused    bool         // nothing listens there
	unresolved bool         // the host name could not be resolved
	// viaProxy is set if the dial reached this node itself, through an address that is not its own.
	viaProxy bool
	at       time.Time
}

// A DialOutcome classifies where the last dial to an address led; see Dialer.DialOutcome.
type DialOutcome uint8

const (
	OutcomeUnknown      DialOutcome = iota // no answer, or not dialled yet
	OutcomeMember                          // another endpoint
	OutcomeSelf                            // this endpoint, by its own address
	OutcomeSelfViaProxy                    // this endpoint, by the address of something in front of it, such as a load balancer
	OutcomeUnresolved                      // the host name could not be resolved
)

// DialOutcome returns where an address led when it was last dialled.
func (d *Dialer) DialOutcome(addr string) DialOutcome {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch a := d.results[addr]; {
	case a.unresolved:
		return OutcomeUnresolved
	case a.viaProxy:
		return OutcomeSelfViaProxy
	case a.id == d.memberList.self():
		return OutcomeSelf
	case a.id != 0:
		return OutcomeMember
	}
	return OutcomeUnknown
}

// maxDialResults bounds the number of addresses whose last dial result is kept.
const maxDialResults = 4 * maxMembers

// recordResult stores the result of a dial. If the table is full, it is cleared first.
func (d *Dialer) recordResult(addr string, a dialResult) {
	a.at = time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.results) >= maxDialResults {
		clear(d.results)
	}
	d.results[addr] = a
}

// ledElsewhere reports whether the last dial to an address reached an endpoint other than id.
func (d *Dialer) ledElsewhere(addr string, id cache.NodeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	a := d.results[addr]
	return id != 0 && a.id != 0 && a.id != id
}

// A memberTrace holds the last known identity and addresses of a member without a link.
type memberTrace struct {
	identity
	addrs []string
	self  bool      // one of its addresses leads to this node
	heard time.Time // last sign of life
	// linked is true if this node has had a link with the member, and does not only know it from reports.
	linked bool
}

// traceOf collects what is known about a member from discovery, the peers' rows and its last link.
func (m *Mesh) traceOf(p Peer) memberTrace {
	t := memberTrace{identity: identity{ID: id(p.ID), Host: p.Host, Service: p.Service, Endpoint: p.Endpoint}, addrs: p.Addrs, self: p.Self, heard: p.Heard}
	if s, ok := m.memberInfos.get(p.ID); ok {
		t.identity = s.identity
	}
	known := m.memberList.Find(p.ID)
	if known != nil {
		known.mu.Lock()
		if known.lastHello.ID != 0 {
			t.identity, t.linked = known.lastHello.identity, true
		}
		if known.lostAt.After(t.heard) {
			t.heard = known.lostAt
		}
		if len(t.addrs) == 0 && known.dialAddr != "" {
			t.addrs = []string{known.dialAddr}
		}
		known.mu.Unlock()
	}
	return t
}

// A successor is a member that may have replaced an earlier process.
type successor struct {
	identity
	at    string    // address at which it is dialled
	began time.Time // when its process started; zero if unknown
	heard time.Time // when its link last received something; zero for this node
}

// mayPrecede reports whether s could be the earlier process, and t the later one. The link of a process
// that has exited stays open while the network drops packets, and its successor may meanwhile be known
// from reports.
func (s *successor) mayPrecede(t *memberTrace) bool {
	return !t.linked && !s.heard.IsZero() && s.heard.Before(t.heard)
}

// successors returns the possible successors, which are the linked members and this node, indexed
// by listener ID and by name.
func (m *Mesh) successors() (byListenerID map[string]successor, byName map[string][]successor) {
	byListenerID, byName = map[string]successor{}, map[string][]successor{}
	note := func(s successor) {
		if s.ListenerID != "" {
			byListenerID[s.ListenerID] = s
		}
		byName[s.name()] = append(byName[s.name()], s)
	}
	own := m.self
	own.ID = id(m.ID())
	note(successor{identity: own, began: m.c.Started})
	for _, l := range m.memberList.Links() {
		note(successorAt(l))
	}
	return byListenerID, byName
}

// successorAt describes the peer of a link as a possible successor.
func successorAt(l *Link) successor {
	s := successor{identity: l.peerHello.identity, at: l.dialable(), heard: time.Now().Add(-l.Silence())}
	if l.peerHello.Age > 0 {
		s.began = l.since.Add(-time.Duration(l.peerHello.Age) * time.Millisecond)
	}
	return s
}

// silentPeers returns the members that were linked, have lost their link, and are not known to have
// exited. It includes members that discovery has dropped.
func (m *Mesh) silentPeers() (out []Peer) {
	for _, p := range m.memberList.All() {
		id := p.id
		if p.Link() == nil && p.wasLinked() && m.frontier.Counts(id) && !m.frontier.Ended(id) {
			out = append(out, Peer{ID: id})
		}
	}
	return out
}

// dropReplaced removes those of the given members that have exited without a goodbye. The proof is
// that a new process has taken the member's place; see findSuccessor and findHeir.
func (m *Mesh) dropReplaced(known []Peer) {
	var byListenerID map[string]successor
	var byName map[string][]successor
	dropped := false
	for _, p := range known {
		if p.ID == 0 || p.ID == m.ID() || m.memberList.HasLink(p.ID) {
			continue
		}
		if byName == nil {
			byListenerID, byName = m.successors()
		}
		t := m.traceOf(p)
		// Two processes cannot hold the same listening socket, so a different member with this
		// listener ID proves the exit.
		by, seated := byListenerID[t.ListenerID]
		seated = seated && t.ListenerID != "" && by.ID != t.ID && !by.mayPrecede(&t)
		if m.frontier.Ended(p.ID) { // The exit is already known, here or from a peer's member set.
			// Normally, tell the directory only once. If the member is in fact alive and keeps
			// announcing itself, it then reappears and is shown as missing. With a listener ID as
			// proof, it is dropped every time.
			if m.memberList.ensure(p.ID).ended.CompareAndSwap(false, true) || seated {
				m.c.Directory.Ended(p.ID)
			}
			continue
		}
		ok := seated
		if !ok {
			by, ok = m.findSuccessor(&t, byName[t.name()])
		}
		if !ok {
			by, ok = m.findHeir(&t)
		}
		if ok {
			logged := m.memberList.ensure(p.ID).replaced.Swap(true) // the member's dial loop and manageDialLoops may both get here
			if !logged {
				m.c.Logger.Info("peer replaced", "member", t.name(), "id", p.ID, "by", cache.NodeID(by.ID))
			}
			m.frontier.Died(p.ID)
			m.c.Directory.Ended(p.ID)
			dropped = true
		}
	}
	if dropped {
		m.On.MembersEnded.emit()
		m.On.MembersReported.emit()
	}
}

// findSuccessor returns the candidate that proves that the process of member t has exited, if there
// is one.
//
// There are two proofs. The first is an equal listener ID, since two processes cannot listen on the
// same port in one network namespace; dropReplaced checks that. The second, checked here, is for
// members without a listener ID, or with a new one after a reboot. All of the following must hold:
//
//   - The successor has the same host, service and endpoint name.
//   - If its start time is known, it started after t was last heard, give or take detectionDelay.
//     This rules out machines cloned from one image.
//   - Every address of t refuses connections or leads to another endpoint.
//   - No linked peer still has a link with t.
//
// Neither proof holds if the candidate may be the earlier of the two; see successor.mayPrecede.
func (m *Mesh) findSuccessor(t *memberTrace, candidates []successor) (by successor, ok bool) {
	if t.Host == "" || len(t.addrs) == 0 && !t.self || m.memberList.upElsewhere(cache.NodeID(t.ID)) {
		return by, false
	}
	for _, s := range candidates {
		if s.ID != t.ID && !s.mayPrecede(t) && (s.began.IsZero() || s.began.After(t.heard.Add(-m.detectionDelay()))) && m.dialer.isGoneFromAddrs(t, s.at) {
			return s, true
		}
	}
	return by, false
}

// findHeir returns the linked peer that has the state directory of member t, whatever its name and address.
//
// A clone has that directory too, while the original may still be running. So this node must have lost its
// own link with t before the heir started, and no peer may still have a link with t.
func (m *Mesh) findHeir(t *memberTrace) (by successor, ok bool) {
	if !t.linked || m.memberList.upElsewhere(cache.NodeID(t.ID)) {
		return by, false
	}
	for _, l := range m.memberList.Links() {
		s := successorAt(l)
		if slices.Contains(l.peerHello.Predecessors, t.ID) && s.began.After(t.heard.Add(-m.detectionDelay())) {
			return s, true
		}
	}
	return by, false
}

// isGoneFromAddrs reports whether the last dial to each of a member's addresses was refused or
// reached another endpoint. successorAddr is skipped, because a new process is known to listen
// there.
func (d *Dialer) isGoneFromAddrs(t *memberTrace, successorAddr string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, a := range t.addrs {
		if x := d.results[a]; a != successorAddr && !x.refused && (x.id == 0 || x.id == cache.NodeID(t.ID)) {
			return false
		}
	}
	return true
}

// detectionDelay returns how long a member may still appear alive after it has exited: until its
// last link has timed out and peers have reported that.
func (m *Mesh) detectionDelay() time.Duration {
	return m.c.LinkTimeout + directoryRefreshInterval + time.Second
}

// upElsewhere reports whether any linked peer has a link with the given member.
func (r *MemberList) upElsewhere(id cache.NodeID) bool {
	for _, p := range r.Linked() {
		p.mu.Lock()
		_, up := p.row.up[id]
		p.mu.Unlock()
		if up {
			return true
		}
	}
	return false
}

// name returns an endpoint's name as shown to people.
func (i *identity) name() string { return i.Host + "/" + i.Service + "." + i.Endpoint }
