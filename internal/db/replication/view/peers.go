// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"

	"lateral/internal/db/replication/ballot"
)

// A Heartbeat is all that one host sends another, apart from ballots. Each replaces the earlier ones.
type Heartbeat struct {
	Status
	Position Position  `json:"position,omitzero"`
	Remove   []HostID  `json:"remove,omitempty"`
	Hears    []Process `json:"hears,omitempty"` // for the primary: the other voters with which the sender has a good link

	Sent Time `json:"sent"`
	Ack  Time `json:"ack,omitempty"` // the last Sent of the receiver
	// Echo is the last one that came with a new Ack. So no lease is renewed over a link that works one way.
	Echo Time `json:"echo,omitempty"`
	// Lease is granted by a primary, from Echo on. Without one the receiver gives up what it has.
	Lease time.Duration `json:"lease,omitempty"`
}

// Status is the part of a Heartbeat that is sent as soon as it changes.
type Status struct {
	Identity
	View *View  `json:"view,omitempty"`
	Addr string `json:"addr,omitempty"` // of the receiver, as the sender would dial it

	Grants    bool `json:"grants,omitempty"` // the primary has a promise from Echo on
	Leased    bool `json:"leased,omitempty"`
	Over      bool `json:"over,omitempty"`
	Sealed    bool `json:"sealed,omitempty"`
	Free      bool `json:"free,omitempty"`      // it would elect another primary, and its position stands still
	Able      bool `json:"able,omitempty"`      // it could win that ballot, as a candidate
	Completes bool `json:"completes,omitempty"` // it could win it, but is no candidate
	Founder   bool `json:"founder,omitempty"`
	Moved     bool `json:"moved,omitempty"`
	Stopping  bool `json:"stopping,omitempty"`
	Preferred bool `json:"preferred,omitempty"`
	Clone     bool `json:"clone,omitempty"` // the receiver has the HostID of another running process

	Spared     bool `json:"spared,omitempty"`  // by a primary: the receiver, which stops, may end
	Storing    bool `json:"storing,omitempty"` // see Machine.Abstains
	CannotVote bool `json:"cannot_vote,omitempty"`
	Behind     bool `json:"behind,omitempty"`    // see Record
	Apart      bool `json:"apart,omitempty"`     // see Output
	BadLinks   bool `json:"bad_links,omitempty"` // see Machine.restartedWithBadLinks

	// Predecessor is the listed process of a receiver that has moved, if the sender has proof of its end. Without that
	// the receiver would withhold a vote on which the sender counts.
	Predecessor Process `json:"predecessor,omitempty"`

	Failover  Failover `json:"failover,omitzero"`
	Successor HostID   `json:"successor,omitempty"` // see epochState

	Ballot ballot.Progress `json:"ballot,omitzero"` // only while it is free
}

// A peer is another process.
type peer struct {
	Heartbeat // its last
	addrs     []string
	ended     bool

	firstSeenAt Time
	heardAt     Time // when the heartbeat arrived that is echoed
	echo        Time

	arrivedAt     Time // its last heartbeat
	lateAt        Time // when a heartbeat last came late or the link was lossy, or 0
	badLinksSince Time // 0 while its links are good; see timeBadLinks
	stoppingSince Time

	// While this host is the primary.
	grantedAt   Time // the Sent of the last lease
	leasedUntil Time
}

func (m *Machine) peer(process Process) *peer {
	for i := range m.peers {
		if m.peers[i].Process == process {
			return &m.peers[i]
		}
	}
	return nil
}

func (m *Machine) ensurePeer(process Process) *peer {
	if p := m.peer(process); p != nil {
		return p
	}
	p := peer{firstSeenAt: m.now}
	p.Process = process
	m.peers = append(m.peers, p)
	return &m.peers[len(m.peers)-1]
}

func (m *Machine) forgetPeers() {
	m.peers = slices.DeleteFunc(m.peers, func(p peer) bool {
		return m.now-max(p.heardAt, p.firstSeenAt) > time.Minute+2*m.config.Lease && m.View.Host(p.ID).Process != p.Process
	})
}

func (m *Machine) noteLossyLinks() {
	for _, process := range m.in.Lossy {
		if p := m.peer(process); p != nil {
			p.lateAt = m.now
		}
	}
}

// Receive takes a heartbeat of a process that may be dialled at some addresses. It reports whether the
// sender should get one at once, because the two have not been in touch.
func (m *Machine) Receive(now Time, h Heartbeat, addrs []string) (answer bool) {
	m.advance(now)
	p := m.ensurePeer(h.Process)
	if h.Sent <= p.Sent {
		return false
	}
	// A lease takes two round trips to renew. With a host that runs only now and then, they must fit into one of its turns.
	gap := min(m.config.Prompt, m.config.Lease/2)
	stale := p.heardAt == 0 || now-p.heardAt > gap
	renews := h.Ack > p.Ack || p.heardAt == 0
	answer = stale || (renews && (p.Echo == 0 || now-p.Echo > m.config.Lease/2 || h.Sent-p.echo > gap))
	if p.Ack != 0 && now-min(p.arrivedAt, h.Ack) > m.config.Prompt {
		p.lateAt = now
	}
	p.arrivedAt = now
	if !p.Stopping {
		p.stoppingSince = now
	}
	p.Heartbeat, p.addrs = h, addrs
	if renews {
		p.heardAt, p.echo = now, h.Sent
	}
	descends, contested := h.View.descendsFrom(m.View)
	if descends && !contested {
		m.install(h.View)
	}
	if h.Process == m.View.Epoch().Process && h.View.Epoch() == m.View.Epoch() {
		m.receivePrimary(p)
	}
	return answer
}

func (m *Machine) receivePrimary(p *peer) {
	if m.supportsPrimary() {
		m.promisedUntil = max(m.promisedUntil, p.heardAt+withClockMargin(m.config.Lease))
	}
	if p.Lease == 0 || p.Echo < m.voidBefore {
		m.lease = 0
	} else {
		m.lease = max(m.lease, p.Echo+p.Lease)
	}
	if p.Over {
		m.mayTakeOver, m.successor = true, p.Successor
		m.endEpoch()
	}
}

// Ended is given a process that has provably ended.
func (m *Machine) Ended(now Time, process Process) {
	m.advance(now)
	m.ensurePeer(process).ended = true
	if process == m.View.Epoch().Process {
		m.mayTakeOver = m.mayTakeOver || now < m.lease
		m.endEpoch()
	}
}

// Refused is given an address at which a process runs that does not link with this one.
func (m *Machine) Refused(now Time, addr string) {
	m.advance(now)
	listed := func(h Host) bool { return h.ID != m.Host && slices.Contains(h.Addrs, addr) }
	if slices.ContainsFunc(m.View.hosts(), listed) {
		m.refusedAt = now
	}
}

// Heartbeat returns the next for a process. It follows a Step, and may grant a lease.
func (m *Machine) Heartbeat(to Process) Heartbeat {
	p := m.ensurePeer(to)
	h := Heartbeat{Position: m.position(), Remove: m.in.Remove, Sent: m.now, Ack: p.Sent, Echo: p.echo}
	h.Status = m.OwnStatus()
	h.Clone, h.Spared = m.isClone(p), m.leads() && m.spares(p)
	if m.free {
		h.Ballot = m.in.Ballot
	}
	receiver := m.View.Host(p.ID)
	if earlier := m.peer(receiver.Process); p.Moved && earlier != nil && earlier.ended {
		h.Predecessor = receiver.Process
	}
	for _, other := range m.View.hosts() {
		q := m.peer(other.Process)
		if p.ID == m.View.Primary && other.Votes && q != p && m.wasPrompt(q, m.config.Lease/2) && m.now-q.arrivedAt <= m.config.Prompt {
			h.Hears = append(h.Hears, q.Process)
		}
	}
	if len(p.addrs) > 0 {
		h.Addr = p.addrs[0]
	}
	if m.leads() {
		h.Lease = m.grantLease(p)
	}
	return h
}

// OwnStatus returns the part of a Status that is the same for all receivers.
func (m *Machine) OwnStatus() Status {
	return Status{
		Identity: m.self, View: m.View, Grants: m.supportsPrimary(), Leased: m.now < m.lease, Over: m.epochEnded, Sealed: m.sealed, Free: m.free,
		Able: m.candidacy == toPropose, Founder: m.in.Founder, Moved: m.in.Moved, Stopping: m.isLeaving(), Preferred: m.in.Preferred,
		Storing: m.Abstains(), CannotVote: m.cannotVote(),
		Behind: m.Behind, Apart: m.isApart(), Completes: m.candidacy == toComplete,
		Failover: m.in.Failover, Successor: m.successor, BadLinks: m.restartedWithBadLinks(),
	}
}

// isResponsive reports whether a peer is known to run. p may be nil.
func (m *Machine) isResponsive(p *peer) bool {
	return p != nil && p.heardAt != 0 && !p.ended && m.now-p.heardAt < m.config.Lease
}

// Misses reports whether a voter has been silent for a lease. Only voters are sure to send each other heartbeats.
func (m *Machine) Misses(id HostID) bool {
	return id != m.Host && m.View.Host(id).Votes && m.View.Host(m.Host).Votes && m.runningPeer(id) == nil
}

// sharesView reports whether a peer that runs has this view.
func (m *Machine) sharesView(p *peer) bool { return m.isResponsive(p) && p.View.ID() == m.View.ID() }

// runningPeer returns the running peer that stands for a host, or nil if there is none or it is this process.
func (m *Machine) runningPeer(id HostID) (best *peer) {
	listed := m.View.Host(id).Process
	precedes := func(p *peer, other Process, moved bool) bool {
		return cmp.Or(prefer(p.Process == listed, other == listed), prefer(moved, p.Moved), cmp.Compare(other, p.Process)) > 0
	}
	for i := range m.peers {
		p := &m.peers[i]
		if p.ID == id && m.isResponsive(p) && (best == nil || precedes(p, best.Process, best.Moved)) {
			best = p
		}
	}
	if best != nil && id == m.Host && !precedes(best, m.self.Process, m.in.Moved) {
		return nil
	}
	return best
}

func (m *Machine) isPresent(h Host) bool { return h.ID == m.Host || m.runningPeer(h.ID) != nil }

// silence returns for how long this process has listened to a host in vain.
func (m *Machine) silence(id HostID) time.Duration {
	last := m.awakeSince
	for i := range m.peers {
		if m.peers[i].ID == id {
			last = max(last, m.peers[i].heardAt)
		}
	}
	return m.now - last
}

// absence is the silence of a host since the last refusal, which shows that it runs although there is no link.
func (m *Machine) absence(id HostID) time.Duration { return min(m.silence(id), m.now-m.refusedAt) }

// hasEnded reports whether the listed process of a host has. A successor in its place is a proof too.
func (m *Machine) hasEnded(h Host) bool {
	if p := m.peer(h.Process); p != nil && p.ended {
		return true
	}
	if p := m.runningPeer(h.ID); p != nil {
		return p.Process != h.Process && !p.Moved
	}
	proves := func(p peer) bool { return p.Predecessor == h.Process }
	return h.ID == m.Host && h.Process != m.self.Process && (!m.in.Moved || slices.ContainsFunc(m.peers, proves))
}

// holdsVote reports whether a process has the vote of its host.
func (m *Machine) holdsVote(who Identity, moved bool) bool {
	h := m.View.Host(who.ID)
	if !h.Votes || h.Process == who.Process {
		return h.Votes
	}
	if p := m.runningPeer(h.ID); p != nil && p.Process != who.Process {
		return false
	}
	if !moved || m.hasEnded(h) {
		return true
	}
	// The original may run behind a cut. It has no majority there if all other voters are here.
	absent := slices.ContainsFunc(m.View.Hosts, func(h Host) bool { return h.Votes && !m.isPresent(h) })
	original := m.peer(h.Process)
	mayDecideAlone := original != nil && len(m.View.Voters()) == 2 && m.now-original.heardAt < m.config.MaxRestartWait
	return !absent && !mayDecideAlone
}

// isClone reports whether the listed process of a peer's host has answered since the peer appeared.
func (m *Machine) isClone(p *peer) bool {
	listed := m.View.Host(p.ID).Process
	if listed == 0 || listed == p.Process || p.View.ID() != m.View.ID() {
		return false
	}
	original := m.peer(listed)
	return listed == m.self.Process || (m.isResponsive(original) && original.Ack > p.firstSeenAt)
}

// awaitsFirstAnswers reports whether a host may yet bring news of what has happened before this process awoke.
func (m *Machine) awaitsFirstAnswers() bool {
	if m.now-m.awakeSince >= m.config.Lease {
		return false
	}
	return slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		answered := func(p peer) bool { return p.ID == h.ID && (p.Ack >= m.awakeSince || p.ended) }
		return h.ID != m.Host && !slices.ContainsFunc(m.peers, answered)
	})
}

// isRemoving reports whether the operator has asked, on any host, for the removal of one.
func (m *Machine) isRemoving(id HostID) bool {
	for i := range m.peers {
		p := &m.peers[i]
		if slices.Contains(p.Remove, id) && m.isResponsive(p) && m.View.Host(p.ID).Process == p.Process {
			return true
		}
	}
	return slices.Contains(m.in.Remove, id)
}

func (m *Machine) isLeaving() bool { return m.in.Stopping || m.isRemoving(m.Host) }
