// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Time is that of a monotonic clock of one process. It is positive, and grows from call to call.
type Time = time.Duration

// Never is a time that does not come, and a wait that does not end. Sums of a few do not overflow.
const Never Time = math.MaxInt64 / 8

// Config has the settings of a host.
type Config struct {
	Lease         time.Duration
	TakeoverAfter time.Duration // at least two leases; may be Never
	Patience      time.Duration // for the hosts that are missing after a restart
	Discovery     time.Duration // in which the others find a host that starts
	Prompt        time.Duration // within which a good link delivers the next heartbeat, and its answer

	// TakeoverAtStart applies TakeoverAfter also to a host that has started and has not reached the other.
	TakeoverAtStart bool
}

// A Record is what a host keeps on disk. It is stored before an Output or a Heartbeat takes effect.
type Record struct {
	Host  HostID `json:"host"`
	View  *View  `json:"view,omitempty"`
	Voted bool   `json:"voted,omitempty"` // in the ballot for the next view
	Fork  *Fork  `json:"fork,omitempty"`  // its copy is that of a branch that has given way
	// Behind says that its files lack writes for which the view counts on it.
	Behind bool `json:"behind,omitempty"`
}

// An Input is the state of a host apart from its Machine.
type Input struct {
	Position  Position
	Idle      bool // the position cannot change before an Output allows that
	Partial   bool // a refill is under way
	Moved     bool // its files were written under another name or address
	Damaged   bool // its files were
	Behind    bool // its files have stopped taking the writes
	Unsaved   bool // the Record of the last step is not on disk
	Stopping  bool
	Preferred bool // it can run requests that some hosts cannot

	Vacated []HostID // the platform has taken their addresses back

	// Of a primary.
	InSync  []Process // the writes wait for them, and they have all earlier ones
	Late    []Process // they hold writes up
	Drained bool      // no write is under way

	// Before the first view.
	Founder  bool // it may found one
	Loaded   bool // it has looked for the others, and has what they hold
	Unshared bool // its data is from files, and has been merged with no other host's

	// The operator's requests.
	Remove   []HostID
	Takeover bool
}

// An Output is what a host may do until the next.
type Output struct {
	Leads   bool      // it is the primary, and sends its log
	Writes  bool      // it also runs writes
	Follows bool      // it takes the log of the view's primary
	Lease   Time      // until when it may answer reads
	Awaited []Process // the other copies that a write must reach

	Spared      bool // the others no longer need this host, which stops
	CannotVote  bool // its disk does not take its vote
	Apart       bool // it serves nothing, because a larger unrelated cluster is there
	Refused     bool // a listed host has lately answered with a refusal
	LacksWrites bool // its files were behind, so it waits for the hosts that may have more

	// Campaign starts or repeats the ballot. Without a Proposal it completes that of another host.
	Campaign bool
	Proposal *View
}

// A Machine is the part of one process in the rules.
type Machine struct {
	Record
	config Config
	self   Identity
	peers  []peer

	now          Time
	in           Input   // of the last step
	awake        Time    // since when the process has run without a pause
	voidBefore   Time    // see Suspended
	savedAt      Time    // when the Record was last known to be on disk
	refusedAt    Time    // when a listed host last refused this one
	apart        bool    // see meetUnrelated
	founderSince Time    // see found
	abandoned    EpochID // the last that it has led; a host of that branch may bring it back

	epochState
	viewState
}

// epochState is dropped when the primary changes.
type epochState struct {
	over  bool // the primary has ended or resigned; this host takes no lease and gives none
	heir  bool // and the primary has decided no view alone that this host lacks
	lease Time
}

// viewState is dropped with each new view.
type viewState struct {
	installed   Time
	fitAt       Time  // when the primary was last fit for its role
	quorumSince Time  // from when on a majority has been free to elect
	promised    Time  // until when this host elects no other primary
	sealed      bool  // it has voted for another, and takes no further log
	free        bool  // as of the last step: it may do so
	ableSince   Time  // since when it could win a ballot; 0 if it cannot
	proposal    *View // of this process; it may be decided at any later time
	delegated   bool  // another host has been asked to campaign for that
	attempts    int
	retryAt     Time
}

// New returns the Machine of a process that starts. self.ID counts only if the record has none.
func New(now Time, c Config, self Identity, r Record) *Machine {
	r.Host = cmp.Or(r.Host, self.ID)
	self.ID = r.Host
	r.Behind = r.Behind || (r.Voted && len(r.View.Voters()) == 1) // see decideAlone
	m := &Machine{Record: r, config: c, self: self, now: now, awake: now, savedAt: now}
	m.beginView()
	m.sealed = r.Voted
	return m
}

func (m *Machine) beginView() {
	m.viewState = viewState{installed: m.now, fitAt: m.now, quorumSince: m.now, promised: m.now + padded(m.config.Lease)}
}

// padded allows for a clock that runs faster than that of a lease's holder.
func padded(d time.Duration) time.Duration { return d + d/64 }

// advance notices a pause, after which the silence of the others says nothing about them.
func (m *Machine) advance(now Time) {
	if now-m.now >= m.config.Lease {
		m.awake = now
	}
	m.now = now
}

// Suspended is called when the clock may have stood still. All that this host was granted is void.
func (m *Machine) Suspended(now Time) {
	m.now, m.awake, m.voidBefore, m.lease = now, now, now, 0
}

// Step applies the rules. It is called after each event, and several times in a lease.
func (m *Machine) Step(now Time, in Input) (out Output) {
	m.advance(now)
	m.in = in
	if !in.Unsaved {
		m.savedAt = now
	}
	m.forgetPeers()
	rival := m.meetPeers()
	if m.View == nil {
		m.found()
	}
	if m.View == nil || m.View.HasRemoved(m.Host) {
		return out
	}
	m.noticeEnd()
	m.noteFiles()
	if m.leads() {
		m.lead(&out)
	}
	m.campaignForPrimary(&out)
	m.elect(&out)
	m.noteFiles()
	out.Leads, out.Apart = m.leads(), m.standsApart()
	out.Spared, out.CannotVote, out.LacksWrites = in.Stopping && m.isSpared(), m.cannotVote(), m.lacksWrites()
	out.Refused = m.refusedAt != 0 && now-m.refusedAt < m.takeoverAfter()
	if out.Leads {
		m.lease = m.primaryLease()
		out.Writes = !rival && !out.Apart && !m.handsOver() && !in.Takeover
		out.Awaited = m.awaited()
	}
	if out.Apart {
		m.lease = 0
	}
	out.Follows = m.grants() && now < m.promised && !in.Takeover
	if m.View.IsCurrent(m.self.Process) && !m.over && !rival {
		out.Lease = m.lease
	}
	return out
}

func (m *Machine) leads() bool { return m.View.Epoch().Process == m.self.Process && !m.over }

// grants reports whether this host supports another as the primary.
func (m *Machine) grants() bool { return m.View != nil && !m.leads() && !m.over && !m.sealed }

// position is zero for a copy that must not become the cluster's.
func (m *Machine) position() Position {
	if m.Fork != nil || m.self.Witness {
		return Position{}
	}
	return m.in.Position
}

// Decided is given the result of the ballot of the present view.
func (m *Machine) Decided(now Time, v *View) {
	m.advance(now)
	m.install(v)
}

// Undecided is called when a voter without a proposal has won the ballot, and has found none to complete. The
// candidate could only have lost for its shorter log, so it need not wait for its turn.
func (m *Machine) Undecided(now Time) {
	m.advance(now)
	if m.proposal != nil && m.ableSince != 0 && m.isBest() {
		m.retryAt = now
	}
}

// install counts as a promise, since the primary may still have a lease from the earlier voters.
func (m *Machine) install(v *View) {
	if v.Epoch() != m.View.Epoch() {
		m.epochState = epochState{over: v.Epoch() == m.abandoned}
		if m.View.Epoch().Process == m.self.Process {
			m.abandoned = m.View.Epoch()
		}
	}
	m.View, m.Voted = v, false
	m.beginView()
}

// Vote reports whether a message of the ballot may be passed to it. request says that the sender campaigns.
func (m *Machine) Vote(now Time, from Process, of ID, request bool) (allowed bool) {
	m.advance(now)
	p := m.peer(from)
	if p == nil || of != m.View.ID() || !m.counts(p.Identity, p.Moved) || !m.counts(m.self, m.in.Moved) {
		return false
	}
	switch {
	case !request:
		m.retryAt = max(m.retryAt, now+m.config.Lease/4) // a ballot that gets on is not interrupted
		return m.Voted
	case m.cannotVote():
		return false
	case m.renews(p):
	case m.free && m.isReleased():
		m.sealed = true
		m.awaitTurn(p.ID)
	default:
		return false
	}
	m.Voted = true
	return true
}

// awaitTurn has the voters of a ballot that does not get through campaign in the order of the list. Perhaps only one
// of them can win, and with timers of their own it could meet another at each of its attempts.
func (m *Machine) awaitTurn(after HostID) {
	if m.attempts <= 2 {
		return
	}
	ring := slices.DeleteFunc(m.View.Voters(), func(id HostID) bool { return id != after && !m.isFree(m.View.Host(id)) })
	turns := len(ring) | 1 // odd, so that two which have campaigned together wait for different times
	distance := (slices.Index(ring, m.Host) - slices.Index(ring, after) + turns) % turns
	m.retryAt = m.now + m.config.Lease/16*time.Duration(distance*min(m.attempts+1, 8))
}

// awaitDisks puts the next campaign off while the ballot needs a voter that is storing its part.
func (m *Machine) awaitDisks() {
	isPrompt := func(h Host) bool {
		if h.ID == m.Host {
			return !m.Abstains()
		}
		return m.isFree(h) && !m.occupant(h.ID).Storing
	}
	storing := m.Abstains() || slices.ContainsFunc(m.peers, func(p peer) bool { return m.agrees(&p) && p.Storing })
	if storing && m.retryAt != 0 && !m.View.hasMajority(isPrompt) {
		place := slices.Index(m.View.Voters(), m.Host)
		m.retryAt = max(m.retryAt, m.now+m.config.Lease/4*time.Duration(2+place))
	}
}

// campaign repeats a ballot ever more slowly, and at another pace on each host, so that one gets through.
// The paces come to differ by a heartbeat: steps may be that far apart, and would round a smaller difference away.
func (m *Machine) campaign(out *Output, proposal *View) {
	if m.Abstains() && m.retryAt != 0 { // the last attempt has not left this host yet
		m.retryAt = max(m.retryAt, m.now+m.config.Lease/4)
	}
	if m.now < m.retryAt {
		return
	}
	m.attempts++
	place := slices.Index(m.View.Voters(), m.Host)
	eighths := min(m.attempts+1, 8) + place*min(m.attempts, 2)
	m.retryAt = m.now + m.config.Lease/8*time.Duration(eighths)
	m.Voted = true
	out.Campaign, out.Proposal = true, proposal
}
