// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"time"

	"lateral/internal/db/replication/ballot"
)

// Time is that of a monotonic clock of one process. It is positive, and grows from call to call.
type Time = time.Duration

// Never is a time that does not come, and a wait that does not end. Sums of a few do not overflow.
const Never Time = math.MaxInt64 / 8

// Config has the settings of a host.
type Config struct {
	Lease          time.Duration
	TakeoverAfter  time.Duration // at least two leases; may be Never
	MaxRestartWait time.Duration // for the hosts that are missing after a restart
	Discovery      time.Duration // in which the others find a host that starts
	Prompt         time.Duration // within which a good link delivers the next heartbeat, and its answer

	// TakeoverAtStart applies TakeoverAfter also to a host that has started and has not reached the other.
	TakeoverAtStart bool
}

// A Record is what a host keeps on disk. It is stored before an Output or a Heartbeat takes effect.
type Record struct {
	Host       HostID      `json:"host"`
	View       *View       `json:"view,omitempty"`
	Voted      bool        `json:"voted,omitempty"` // in the ballot for the next view
	SplitBrain *SplitBrain `json:"fork,omitempty"`  // its copy is that of a branch that has given way
	// Behind says that its files lack writes for which the view counts on it.
	Behind bool `json:"behind,omitempty"`
	compatRecord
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

	Ballot  ballot.Progress // in that of the present view
	Vacated []HostID        // the platform has taken their addresses back
	Lossy   []Process       // the links to these peers lose many packets, which counts like a late heartbeat

	// Of a primary.
	InSync  []Process // the writes wait for them, and they have all earlier ones
	Late    []Process // they hold writes up
	Drained bool      // no write is under way

	LinkedLights []Process // the light hosts that want a lease
	LeasedLights []Process // those that may have one
	KnowsLeases  bool      // else it has just been elected, and all that the view names may have one

	// Before the first view.
	Founder  bool // it may found one
	Loaded   bool // it has looked for the others, and has what they hold
	Unshared bool // its data is from files, and has been merged with no other host's

	// The operator's requests.
	Remove   []HostID
	Takeover bool
	Failover Failover // a slow primary makes this request itself
}

// An Output is what a host may do until the next.
type Output struct {
	Leads   bool      // it is the primary, and sends its log
	Writes  bool      // it also runs writes
	Follows bool      // it takes the log of the view's primary
	Lease   Time      // until when it may answer reads
	Awaited []Process // the other copies that a write must reach
	Lights  []Process // the light hosts that may be given a lease
	// LeasesEnded says that the leases of all earlier primaries had run out when this one was elected.
	LeasesEnded bool

	// SoleCopy says that it is, or may become, the primary of several hosts without a standby (standby.go).
	SoleCopy bool

	Spared      bool // the others no longer need this host, which stops
	CannotVote  bool // its disk does not take its vote
	Apart       bool // it serves nothing, because a larger unrelated cluster is there
	Refused     bool // a listed host has lately answered with a refusal
	LacksWrites bool // its files were behind, so it waits for the hosts that may have more
	Unsteady    bool // its heartbeats with most voters have just been late
	// AwaitsTakeover says that only an ephemeral host has the latest writes, and so the operator has to choose.
	AwaitsTakeover bool

	// Campaign starts or repeats the ballot. Without a Proposal it completes that of another host.
	Campaign bool
	After    uint64 // the latest term of another voter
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
	awakeSince   Time    // since when the process has run without a pause
	voidBefore   Time    // see Suspended
	savedAt      Time    // when the Record was last known to be on disk
	refusedAt    Time    // when a listed host last refused this one
	apart        bool    // see compareUnrelatedView
	founderSince Time    // see found
	storedView   uint64  // the number of that on disk when the process began, or 0
	abandoned    EpochID // the last that it has led; a host of that branch may bring it back

	epochState
	viewState
}

// epochState is dropped when the primary changes.
type epochState struct {
	epochEnded  bool // the primary has ended or resigned; this host takes no lease and gives none
	mayTakeOver bool // and the primary has decided no view alone that this host lacks
	lease       Time

	leasesEnded bool   // see Output
	successor   HostID // the host that the primary hands over to on request, or 0

}

// viewState is dropped with each new view.
type viewState struct {
	installedAt    Time
	unblockedAt    Time          // when the primary was last free to decide the next view
	blockedFor     time.Duration // the time since unblockedAt, as of its last step as the primary
	quorumSince    Time          // from when on a majority has been free to elect
	promisedUntil  Time          // until when this host elects no other primary
	sealed         bool          // it has voted for another, and takes no further log
	free           bool          // as of the last step: it may do so
	candidacy      candidacy     // as of the last step
	candidacySince Time
	proposal       *View // of this process; it may be decided at any later time
	pending        *View // decided by this process as the only voter, and in force once it is on disk; see shareVotes
	attempts       int
	retryAt        Time
}

// New returns the Machine of a process that starts. self.ID counts only if the record has none.
func New(now Time, c Config, self Identity, r Record) *Machine {
	r.Host = cmp.Or(r.Host, self.ID)
	self.ID = r.Host
	r.Behind = r.Behind || r.mayLackSharedVotes()
	m := &Machine{Record: r, config: c, self: self, now: now, awakeSince: now, savedAt: now, storedView: r.View.ID().Number}
	m.beginView()
	m.sealed = r.Voted
	return m
}

// DiskRecord returns the record that the host has to store after a step.
func (m *Machine) DiskRecord() Record {
	r := m.Record
	r.View = cmp.Or(m.pending, r.View)
	return r
}

// draftView returns a copy of the view to be changed. It skips the number of a pending view, which may be on disk.
func (m *Machine) draftView() *View {
	next := m.View.next()
	next.Number = max(next.Number, m.pending.ID().Number+1)
	return next
}

func (m *Machine) beginView() {
	m.viewState = viewState{installedAt: m.now, unblockedAt: m.now, quorumSince: m.now, promisedUntil: m.now + withClockMargin(m.config.Lease)}
}

// withClockMargin allows for a clock that runs faster than that of a lease's holder.
func withClockMargin(d time.Duration) time.Duration { return d + d/64 }

// advance notices a pause, after which the silence of the others says nothing about them.
func (m *Machine) advance(now Time) {
	if now-m.now >= m.config.Lease {
		m.awakeSince = now
	}
	m.now = now
}

// Suspended is called when the clock may have stood still. All that this host was granted is void.
func (m *Machine) Suspended(now Time) {
	m.now, m.awakeSince, m.voidBefore, m.lease = now, now, now, 0
}

// Step applies the rules. It is called after each event, and several times in a lease.
func (m *Machine) Step(now Time, in Input) (out Output) {
	m.advance(now)
	m.in = in
	if !in.Unsaved {
		m.savedAt = now
	}
	m.forgetPeers()
	m.noteLossyLinks()
	m.timeBadLinks()
	rival := m.comparePeerViews()
	if m.View == nil {
		m.bootstrap()
	}
	if m.View == nil || m.View.HasRemoved(m.Host) {
		return out
	}
	m.detectEpochEnd()
	m.updateBehind()
	if m.leads() {
		m.stepPrimary(&out)
	}
	m.stepElection(&out)
	m.updateBehind()
	out.Leads, out.Apart, out.SoleCopy = m.leads(), m.isApart(), m.isSoleCopy()
	out.Spared, out.CannotVote, out.LacksWrites = in.Stopping && m.isSpared(), m.cannotVote(), m.lacksWrites()
	lateLinks := 0 // a single one does not show which end is at fault
	for i := range m.peers {
		lateLinks += count(!m.wasPrompt(&m.peers[i], m.config.Lease))
	}
	out.Unsteady, out.LeasesEnded = lateLinks > 1 && m.isUnsteady(m.config.Lease/2), m.leasesEnded
	out.Refused = m.refusedAt != 0 && now-m.refusedAt < m.takeoverAfter()
	if out.Leads {
		m.lease = m.primaryLease()
		out.Writes = !rival && !out.Apart && !m.handsOver() && !in.Takeover
		out.Awaited, out.Lights = m.awaited(), m.listedLights()
	}
	if out.Apart {
		m.lease = 0
	}
	out.Follows = m.supportsPrimary() && now < m.promisedUntil && !in.Takeover
	if m.View.IsCurrent(m.self.Process) && !m.epochEnded && !rival {
		out.Lease = m.lease
	}
	return out
}

func (m *Machine) leads() bool { return m.View.Epoch().Process == m.self.Process && !m.epochEnded }

// supportsPrimary reports whether this host supports another as the primary.
func (m *Machine) supportsPrimary() bool {
	return m.View != nil && !m.leads() && !m.epochEnded && !m.sealed
}

// position is zero for a copy that must not become the cluster's.
func (m *Machine) position() Position {
	if m.SplitBrain != nil || m.self.Witness {
		return Position{}
	}
	return m.in.Position
}

// Decided is given the result of the ballot of the present view.
func (m *Machine) Decided(now Time, v *View) {
	m.advance(now)
	m.install(v)
}

// install counts as a promise, since the primary may still have a lease from the earlier voters.
func (m *Machine) install(v *View) {
	if v.Epoch() != m.View.Epoch() {
		m.epochState = epochState{epochEnded: v.Epoch() == m.abandoned, leasesEnded: m.outlastsLeases(v)}
		if m.View.Epoch().Process == m.self.Process {
			m.abandoned = m.View.Epoch()
		}
	}
	m.View, m.Voted, m.in.Ballot = v, false, ballot.Progress{}
	m.beginView()
	if m.newPrimaryIsSilent() {
		m.promisedUntil = m.now + m.config.Lease/8
	}
}

// newPrimaryIsSilent reports whether the view's primary is new, and has not been heard for a lease, as after a crash
// during its ballot. It has no lease from earlier voters, and with more than two it gets none without a promise.
func (m *Machine) newPrimaryIsSilent() bool {
	v := m.View
	if v.Epoch().First != v.Number || len(v.Voters()) <= 2 || v.Primary == m.Host {
		return false
	}
	return m.silence(v.Primary) >= m.config.Lease
}
