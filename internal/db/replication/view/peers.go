// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// A Heartbeat is the only message of the protocol apart from ballot messages. Each heartbeat
// supersedes all earlier ones, so losing one does no harm.
type Heartbeat struct {
	Status
	Position Position `json:"position,omitzero"`
	Remove   []HostID `json:"remove,omitempty"`
	// Hears is sent only to the primary. It lists the other voters to which the sender has a good
	// link.
	Hears []Process `json:"hears,omitempty"`
	// Lost is sent only by a witness. It lists the ephemeral hosts of the view whose processes the
	// witness knows to be gone.
	Lost []HostID `json:"lost,omitempty"`

	// Sent is the time on the sender's clock. Ack and Echo are times on the receiver's clock, taken
	// from its heartbeats.
	Sent Time `json:"sent"`
	Ack  Time `json:"ack,omitempty"` // the Sent of the last heartbeat from the receiver
	// Echo is the Sent time of the receiver's last heartbeat that acknowledged a new heartbeat from
	// the sender. It thus marks the last time at which the link worked in both directions. Leases
	// count from Echo, so none is renewed over a one-way link.
	Echo Time `json:"echo,omitempty"`
	// Lease is the lease that a primary grants, counted from Echo. If it is 0, the receiver gives
	// up the lease that it has.
	Lease time.Duration `json:"lease,omitempty"`

	// The next two fields are valid only if Status.DownAfter is set.
	//
	// Promise is how long, counted from Echo, the sender will elect no other primary than the receiver.
	Promise time.Duration `json:"promise,omitempty"`
	// Outstanding is sent by the primary. All leases that other hosts have received so far expire within this time.
	Outstanding time.Duration `json:"outstanding,omitempty"`
}

// IsNewsAfter reports whether a heartbeat differs so much from the previous one that it must not wait for the next
// heartbeat interval.
func (h *Heartbeat) IsNewsAfter(last *Heartbeat) bool {
	return h.Status != last.Status || (h.Lease == 0) != (last.Lease == 0) || (h.Promise == 0) != (last.Promise == 0) || !slices.Equal(h.Remove, last.Remove)
}

// Status is the part of a Heartbeat that is sent as soon as it changes.
type Status struct {
	Identity
	View *View  `json:"view,omitempty"`
	Addr string `json:"addr,omitempty"` // the receiver's address, as the sender would dial it

	Grants bool `json:"grants,omitempty"` // the sender promises, counted from Echo, to elect no other primary
	// DownAfter is how long the sender wants hosts to wait for each other.
	DownAfter time.Duration `json:"down_after,omitempty"`
	// Leased means that the sender holds a lease.
	Leased bool `json:"leased,omitempty"`
	// Over means that the sender knows that the primary has exited or resigned.
	Over bool `json:"over,omitempty"`
	// Sealed means that the sender has voted for a new primary, and accepts no more log.
	Sealed bool `json:"sealed,omitempty"`
	// Free means that the sender is ready to elect a new primary, and its log can no longer change.
	Free      bool `json:"free,omitempty"`
	Able      bool `json:"able,omitempty"`      // it is a candidate, and could win the ballot
	Completes bool `json:"completes,omitempty"` // it could win the ballot, but has no view of its own to propose
	Founder   bool `json:"founder,omitempty"`
	Moved     bool `json:"moved,omitempty"`
	Stopping  bool `json:"stopping,omitempty"`
	Preferred bool `json:"preferred,omitempty"`
	Clone     bool `json:"clone,omitempty"` // the receiver has the same HostID as another running process

	Spared     bool `json:"spared,omitempty"`  // from the primary to a stopping receiver: it may exit
	Storing    bool `json:"storing,omitempty"` // the sender's vote is not on disk yet
	CannotVote bool `json:"cannot_vote,omitempty"`
	Behind     bool `json:"behind,omitempty"`  // the sender is listed as in sync, but its files lack some writes
	Apart      bool `json:"apart,omitempty"`   // the sender has met a larger, unrelated cluster, and serves nothing
	Damaged    bool `json:"damaged,omitempty"` // the sender's data comes from damaged or missing files
	// BadLinks means that the sender has restarted, and its links to most voters are late or lossy.
	BadLinks bool `json:"bad_links,omitempty"`
	Diverged bool `json:"diverged,omitempty"` // see Record.Diverged

	// The next fields belong to reads during a stalled election (stalled_election.go).
	Stalled       bool `json:"stalled,omitempty"`        // the sender cannot vote, and has not helped to decide the next view
	ReadsInterim  bool `json:"reads_interim,omitempty"`  // it asks the voters to hold back their ballot messages
	TakesOver     bool `json:"takes_over,omitempty"`     // the operator has asked it to take over
	PrimaryExited bool `json:"primary_exited,omitempty"` // it has proof that the primary of View has exited

	// Predecessor is sent to a host that has restarted under a new name or address. It identifies
	// that host's previous process, if the sender has proof that the process has exited. Without
	// that proof, the receiver must assume that it is a clone, and would withhold a vote that the
	// sender counts on.
	Predecessor Process `json:"predecessor,omitempty"`

	// The next fields belong to the arbiter (arbitration.go).
	ArbiterToken string `json:"arbiter_token,omitempty"` // the last token that the sender has found
	AsksWaiver   bool   `json:"asks_waiver,omitempty"`   // the primary wants to decide the next view alone
	Waived       bool   `json:"waived,omitempty"`        // the replica allows that, and will not take over in this view

	Failover  Failover `json:"failover,omitzero"`
	Successor HostID   `json:"successor,omitempty"` // the host that the primary was asked to hand over to, or 0

	Ballot BallotProgress `json:"ballot,omitzero"` // set only while Free is true
}

// A peer holds what this host knows about another process.
type peer struct {
	Heartbeat // the last heartbeat received
	addrs     []string
	// ended is true if the process has provably exited.
	ended bool

	firstSeenAt Time
	heardAt     Time // when the last heartbeat with a new Ack arrived
	// echo is the Sent of that heartbeat, to be returned as Heartbeat.Echo.
	echo Time

	arrivedAt     Time // when the last heartbeat of any kind arrived
	answeredAt    Time `fingerprint:"-"` // when Receive last asked for an immediate heartbeat
	downAt        Time // when the peer becomes unresponsive, unless it is heard from again
	lateAt        Time // when a heartbeat was last late or the link was lossy, or 0
	badLinksSince Time // 0 while its links are good; see timeBadLinks
	stoppingSince Time

	// The next two fields are used while this host is the primary.
	grantedAt   Time // when this host last granted the peer a lease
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

// maxAnswersPerTrip limits the immediate heartbeats that a peer gets during one round trip.
const maxAnswersPerTrip = 16

// Receive handles a heartbeat from a process that can be dialed at addrs. It reports whether the
// sender should get a heartbeat immediately, because the two have been out of touch.
func (m *Machine) Receive(now Time, h Heartbeat, addrs []string) (answer bool) {
	m.advance(now)
	p := m.ensurePeer(h.Process)
	if h.Sent <= p.Sent {
		return false
	}
	// Decide whether to answer at once instead of at the next heartbeat. Renewing a lease takes two
	// round trips, and a host that gets CPU time only now and then must complete both within one
	// time slice.
	halfLease := m.leaseLength(p) / 2
	gap := min(m.config.Prompt, halfLease)
	stale := p.heardAt == 0 || now-p.heardAt > gap
	renews := h.Ack > p.Ack || p.heardAt == 0
	// On a link with a long round trip, every heartbeat arrives with an old Echo. If each were
	// answered, every periodic heartbeat would start another endless exchange.
	hasRoom := now-p.answeredAt >= (now-h.Ack)/maxAnswersPerTrip
	answer = stale || (renews && (p.Echo == 0 || (now-p.Echo > halfLease && hasRoom) || h.Sent-p.echo > gap))
	if answer {
		p.answeredAt = now
	}
	// The link is late if heartbeats in either direction have taken longer than Config.Prompt.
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
	m.postponeSuspicion(p, now+m.downAfterOf(p))
	// If the peer's view is a regular successor of this host's, adopt it at once. All other cases
	// wait for comparePeerViews.
	if m.continuesIn(h.View) && !m.isStoringDecision() {
		m.install(h.View)
	}
	if h.Process == m.View.Epoch().Process && h.View.Epoch() == m.View.Epoch() {
		m.receivePrimary(p)
	}
	return answer
}

// receivePrimary handles a heartbeat from the current primary. It extends this host's promise not
// to elect another primary, and updates its lease.
func (m *Machine) receivePrimary(p *peer) {
	if m.supportsPrimary() {
		m.promisedUntil = max(m.promisedUntil, p.heardAt+withClockMargin(m.leaseLength(p)))
	}
	m.shortenHoldOff(p)
	if p.Lease == 0 || p.Echo < m.voidBefore {
		m.lease = 0
	} else {
		m.lease = max(m.lease, p.Echo+p.Lease)
	}
	m.answerWaiverRequest(p)
	if p.Over {
		m.mayTakeOver, m.successor = true, p.Successor
		m.endEpoch()
	}
}

// Ended records that a process has provably exited.
func (m *Machine) Ended(now Time, process Process) {
	m.advance(now)
	m.ensurePeer(process).ended = true
	m.noteReplicaExit(process)
	if process == m.View.Epoch().Process {
		// A primary drops a replica only after the replica's lease has expired. If this host's
		// lease is still valid, it is therefore still in sync, and may take over.
		m.mayTakeOver = m.mayTakeOver || now < m.lease
		m.endEpoch()
	}
}

// Refused records that a process is running at addr, but does not establish a link with this host.
func (m *Machine) Refused(now Time, addr string) {
	m.advance(now)
	listed := func(h Host) bool { return h.ID != m.Host && slices.Contains(h.Addrs, addr) }
	if slices.ContainsFunc(m.View.hosts(), listed) {
		m.refusedAt = now
	}
}

// wasRefused reports whether a listed host has recently refused a link.
func (m *Machine) wasRefused() bool {
	return m.refusedAt != 0 && m.now-m.refusedAt < m.config.MaxRestartWait
}

// Heartbeat returns the next heartbeat for a process. It must be called after a Step. On the
// primary, it may grant a lease.
func (m *Machine) Heartbeat(to Process) Heartbeat {
	p := m.ensurePeer(to)
	h := Heartbeat{Position: m.position(), Remove: m.in.Remove, Sent: m.now, Ack: p.Sent, Echo: p.echo, Promise: m.promiseTo(p)}
	h.Status, h.Lost = m.OwnStatus(), m.lossesToReport()
	h.Clone, h.Spared = m.isClone(p), m.leads() && m.spares(p)
	if m.free {
		h.Ballot = m.in.Ballot
	}
	receiver := m.View.Host(p.ID)
	if earlier := m.peer(receiver.Process); p.Moved && earlier != nil && earlier.ended {
		h.Predecessor = receiver.Process
	}
	// Tell the primary which other voters this host can reach, so that it can tell whether its own
	// links are at fault.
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
		h.Outstanding = m.outstandingLeases()
	}
	return h
}

// OwnStatus returns the part of a Status that is the same for all receivers.
func (m *Machine) OwnStatus() Status {
	return Status{
		Identity: m.self, View: m.View, Grants: m.supportsPrimary(), Leased: m.now < m.lease, Over: m.epochEnded, Sealed: m.sealed, Free: m.free,
		Able: m.candidacy == toPropose, Founder: m.in.Founder, Moved: m.in.Moved, Stopping: m.isLeaving(), Preferred: m.in.Preferred,
		Storing: m.Abstains(), CannotVote: m.cannotVote(), Damaged: m.in.Damaged,
		Behind: m.Behind, Apart: m.isApart(), Completes: m.candidacy == toComplete,
		Failover: m.in.Failover, Successor: m.successor, BadLinks: m.restartedWithBadLinks(), Diverged: m.Diverged,
		Stalled: m.isStalled(), ReadsInterim: m.interimSince != 0, TakesOver: m.in.Takeover, PrimaryExited: m.hasSeenPrimaryExit(),
		ArbiterToken: m.in.Arbiter.Token, AsksWaiver: m.asksWaiver, Waived: m.waived, DownAfter: m.downAfter,
	}
}

// HasAnnouncedStop reports whether the process that the view lists for a host has announced its
// shutdown.
func (m *Machine) HasAnnouncedStop(id HostID) bool {
	p := m.peer(m.View.Host(id).Process)
	return p != nil && p.Stopping
}

// isResponsive reports whether a peer has been heard from within DownAfter, and has neither exited nor
// diverged. p may be nil.
func (m *Machine) isResponsive(p *peer) bool {
	return p != nil && p.heardAt != 0 && !p.ended && !p.Diverged && m.now < p.downAt
}

// Misses reports whether this host is a voter, and another voter is unresponsive. Only voters are
// certain to send each other heartbeats.
func (m *Machine) Misses(id HostID) bool {
	return id != m.Host && m.View.Host(id).Votes && m.View.Host(m.Host).Votes && m.runningPeer(id) == nil
}

// sharesView reports whether a peer is responsive, and has the same view as this host.
func (m *Machine) sharesView(p *peer) bool { return m.isResponsive(p) && p.View.ID() == m.View.ID() }

// runningPeer returns the responsive process that represents a host, or nil if there is none or if
// it is this process. Among several processes with the same host ID, it prefers the one that the
// view lists, and then one that has not moved.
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

// silence returns how long this process has been running without hearing from a host.
func (m *Machine) silence(id HostID) time.Duration {
	last := m.awakeSince
	for i := range m.peers {
		if m.peers[i].ID == id {
			last = max(last, m.peers[i].heardAt)
		}
	}
	return m.now - last
}

// hasEnded reports whether the process that the view lists for a host has exited. A new process of
// the same host at the same location also counts as proof.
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

// holdsVote reports whether a process may use the vote of its host. moved is true if the process
// runs under another name or address, and so may be a clone.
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
	// The process may be a clone, with the original running behind a network partition. Its vote is
	// safe to count only if all other voters are on this side, so that the original cannot form a
	// majority.
	absent := slices.ContainsFunc(m.View.Hosts, func(h Host) bool { return h.Votes && !m.isPresent(h) })
	original := m.peer(h.Process)
	mayDecideAlone := original != nil && len(m.View.Voters()) == 2 && m.now-original.heardAt < m.config.MaxRestartWait
	return !absent && !mayDecideAlone
}

// isClone reports whether a peer is a clone: the process that the view lists for its host ID has
// responded since the peer appeared, so both are running.
func (m *Machine) isClone(p *peer) bool {
	listed := m.View.Host(p.ID).Process
	if listed == 0 || listed == p.Process || p.View.ID() != m.View.ID() {
		return false
	}
	original := m.peer(listed)
	return listed == m.self.Process || (m.isResponsive(original) && original.Ack > p.firstSeenAt)
}

// awaitsFirstAnswers reports whether this process has just started or resumed, and some host has
// not answered it since. That host may know of views that were decided in the meantime. The wait
// lasts at most one lease period.
func (m *Machine) awaitsFirstAnswers() bool {
	if m.now-m.awakeSince >= m.config.Lease {
		return false
	}
	return slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		answered := func(p peer) bool { return p.ID == h.ID && (p.Ack >= m.awakeSince || p.ended) }
		return h.ID != m.Host && !slices.ContainsFunc(m.peers, answered)
	})
}

// isRemoving reports whether the operator has requested the removal of a host, on this host or on
// any listed peer.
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
