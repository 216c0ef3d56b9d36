// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"time"
)

// Time is a reading of one process's monotonic clock. It is positive, and increases from call to
// call.
type Time = time.Duration

// Never stands for an infinite time or duration. It is small enough that adding a few such values
// does not overflow.
const Never Time = math.MaxInt64 / 8

// Config holds the settings of a host.
type Config struct {
	// Lease is the longest that any lease or promise may last, and must be the same on all hosts. It is called a lease
	// period, and is also the unit of the timeouts for rare faults.
	Lease time.Duration
	// DownAfter is how long a host may be silent before this host suspects it. Up to Lease, it is also the length of
	// new leases (down_after.go). 0 means Lease. Machine.SetDownAfter changes it.
	DownAfter      time.Duration
	MaxRestartWait time.Duration // how long a restarted host waits for missing hosts
	Discovery      time.Duration // how long the other hosts may need to find a host that has started
	// Prompt is how long a good link may take to deliver the next heartbeat and its answer.
	Prompt time.Duration
}

// A Record is the state that a host keeps on disk. It must be stored before an Output or a
// Heartbeat takes effect.
type Record struct {
	Host    HostID   `json:"host"`
	View    *View    `json:"view,omitempty"`
	Voted   bool     `json:"voted,omitempty"` // the host has taken part in the ballot for the next view
	Discard *Discard `json:"fork,omitempty"`  // set if the host's data waits to be replaced by a full sync
	// Behind means that the view lists the host as in sync, but its files lack some writes.
	Behind bool `json:"behind,omitempty"`
	// Lagging is set only in the records of release 173fc03f. Nothing reads it, but the checksum of
	// the file includes it.
	Lagging [3]Process `json:"lagging,omitzero"`
	// Diverged means that the host has writes that the branch of View lacks. The host leaves its data
	// untouched, and takes no part in the cluster.
	Diverged bool `json:"diverged,omitempty"`
}

// IsExcluded reports whether the host serves nothing until the operator joins it again.
func (r *Record) IsExcluded() bool { return r.Diverged || r.View.HasRemoved(r.Host) }

// An Input describes the state of the host outside its Machine, for one step.
type Input struct {
	Position Position
	// Idle means that the log cannot grow until an Output lets the host write or follow again.
	Idle     bool
	Partial  bool // a full sync is in progress
	Moved    bool // the files were written under another name or address
	Damaged  bool // the data comes from damaged or missing files; see restart.go
	Behind   bool // the files have stopped keeping up with the writes
	Unsaved  bool // the Record of the last step is not on disk yet
	Stopping bool
	// Preferred favors the host as the primary, for example because it serves Redis clients.
	Preferred bool

	// FinalWrites is Position.Writes as of the shutdown before the files were damaged. It is valid only
	// if KnowsFinalWrites is true, which requires a clean shutdown.
	FinalWrites      uint64
	KnowsFinalWrites bool

	Ballot  BallotProgress // the host's progress in the ballot of the current view
	Lossy   []Process      // the links to these peers lose many packets, which counts like a late heartbeat
	Arbiter ArbiterInput

	// The next fields are set only on a primary.
	InSync []Process // replicas that writes wait for, and that have all earlier writes
	Late   []Process // replicas that delay writes
	// SharedStall means that the disks of all in-sync hosts stall, or have just stalled, together. No host is
	// demoted for being the last whose disk resumes.
	SharedStall bool
	Drained     bool // no write is in progress, and all writes are committed

	LinkedLights []Process     // light hosts that want a lease
	LeasedLights []Process     // light hosts that may hold a lease
	LightLease   time.Duration // the length of the leases that light hosts have been getting since the last step
	// KnowsLeases is true if LeasedLights is valid. It is false just after an election, when every
	// light host in the view may hold a lease.
	KnowsLeases bool
	// InheritedLeasesEnded means that no light host still holds a lease from an earlier primary.
	InheritedLeasesEnded bool

	// The next fields are set only before the first view.
	Founder bool // the host may create the first view
	Loaded  bool // it has searched for other hosts, and has loaded their data
	// Unshared means that the data comes from files, and has not been merged with any other host's
	// data.
	Unshared bool

	// The next fields are requests from the operator.
	Remove   []HostID
	Takeover bool
	Failover Failover // a slow primary makes this request itself
}

// An Output says what the host may do until the next step.
type Output struct {
	Leads   bool      // the host is the primary, and sends its log
	Writes  bool      // it also accepts writes
	Follows bool      // it applies the log of the view's primary
	Lease   Time      // until when it may answer reads
	Awaited []Process // the replicas that every write must reach
	Lights  []Process // the light hosts that may be given a lease
	// DownAfter is Config.DownAfter, or a longer time that another host needs.
	DownAfter time.Duration
	// LeasesEnded means that the leases of all earlier primaries had expired when this primary was
	// elected.
	LeasesEnded bool
	// LeasesAge is the minimum age of the earlier primaries' leases when this primary was elected.
	LeasesAge time.Duration

	// SoleCopy means that the host is, or may become, the primary of several hosts, with no in-sync
	// replica that could replace it (votes.go).
	SoleCopy bool

	// ReadsInterim means that Lease comes from no primary, but from voters whose disks stall (stalled_election.go).
	ReadsInterim bool

	Spared      bool // the host is stopping, and the others no longer need it
	CannotVote  bool // its disk has failed to store its vote
	Apart       bool // it serves nothing, because it has met a larger, unrelated cluster
	Diverged    bool // it serves nothing; see Record.Diverged
	Refused     bool // a listed host has recently refused a link
	LacksWrites bool // its files were behind, so it waits for the hosts that may have more
	Unsteady    bool // its heartbeats with most voters have recently been late

	// Campaign asks the caller to start or repeat a Raft election in the ballot for the next view.
	// Without a Proposal, winning it completes another host's proposal.
	Campaign bool
	After    uint64 // the highest Raft term of another voter
	Proposal *View

	// Claim is the token that the caller should try to win from the arbiter, or "".
	Claim string
}

// A Machine runs the view protocol for one process. It is not safe for concurrent use.
type Machine struct {
	Record
	config Config
	self   Identity
	peers  []peer

	now        Time
	in         Input // the input of the last step
	startedAt  Time
	awakeSince Time // since when the process has run without a pause
	// voidBefore is when this process last resumed from a suspension. Leases and promises that it
	// requested earlier are invalid.
	voidBefore   Time
	savedAt      Time   // when the Record was last known to be on disk
	refusedAt    Time   // when a listed host last refused a link
	apart        bool   // this host has met a larger, unrelated cluster, and must not serve
	founderSince Time   // since when Input.Founder has been true; see bootstrap
	storedView   uint64 // the number of the view that was on disk when the process started, or 0
	// abandoned is the last epoch that this process led and then left. A peer may bring a view of
	// that epoch back, but this process must not lead it again.
	abandoned EpochID
	// takeoverSince is since when Input.Takeover has been true, or 0. takeoverEnded means that an epoch has begun since
	// then. The request is then ignored, because the operator has not agreed to replace that epoch's primary.
	takeoverSince Time
	takeoverEnded bool

	downAfter time.Duration // see reconcileDownAfter
	// promisedUntil is the time until which this host has promised not to elect another primary. It outlasts views,
	// because the primary keeps relying on the promise.
	promisedUntil Time
	// lightLeasesEnd is, on a primary, the time by which the leases that it has given to light hosts expire.
	lightLeasesEnd Time
	// inheritedLeasesEnd is the time by which the leases that light hosts have from earlier primaries expire.
	inheritedLeasesEnd Time

	epochState
	viewState
}

// epochState is the part of a Machine that is reset when the primary changes.
type epochState struct {
	// epochEnded means that the primary has exited or resigned. This host then neither takes nor
	// grants leases.
	epochEnded bool
	// mayTakeOver means that the primary has exited or resigned, and cannot have dropped this host
	// from the view without this host knowing.
	mayTakeOver bool
	// lease is the time at which this host's lease expires.
	lease Time

	leasesEnded bool          // all earlier leases had expired when this primary was elected
	leasesAge   time.Duration // minimum age of the earlier primaries' leases at the election
	successor   HostID        // the host that the primary was asked to hand over to, or 0
	// unsteadySince is, on a primary, since when most of its links have been bad, or 0.
	unsteadySince Time
	yielded       bool // this host has resigned because those links stayed bad
	// onlyHandsOver means that this ephemeral host was elected only to pass its writes on to a permanent host. It
	// accepts no new writes, because it would have their only copy.
	onlyHandsOver bool
	tookOver      bool // see Machine.TookOver
}

// viewState is the part of a Machine that is reset with each new view.
type viewState struct {
	installedAt Time
	// unblockedAt is the last time at which the primary's own bad links were not blocking a view
	// change.
	unblockedAt Time
	blockedFor  time.Duration // the time since unblockedAt, as of the last step as the primary
	quorumSince Time          // since when a majority has been ready to elect a new primary
	// holdOffUntil is the time until which this host elects no other primary, because leases may be running that do not
	// rest on a promise of this process. They may rest on other voters, or on this host's previous process.
	holdOffUntil Time
	// sealed means that this host has voted for a new primary, and accepts no more log from the old
	// one.
	sealed         bool
	free           bool      // as of the last step, this host may vote for a new primary
	candidacy      candidacy // whether and why this host wants to campaign, as of the last step
	candidacySince Time
	// proposal is the view that this process has proposed. It may be decided at any later time.
	proposal *View
	// pending is a view that this process has decided alone. It is installed once it is on disk; see
	// shareVotes and installDecision.
	pending *View
	// attempts counts this host's campaigns, and retryAt is the earliest time for the next one.
	attempts int
	retryAt  Time
	// yieldUntil is the time until which this host lets another host's campaign run undisturbed.
	yieldUntil Time

	arbitrationState
	interimState
}

// New returns the Machine for a starting process, with the record r from its disk. self.ID is used
// only if the record has no host ID.
func New(now Time, c Config, self Identity, r Record) *Machine {
	r.Host = cmp.Or(r.Host, self.ID)
	self.ID = r.Host
	// The records of releases up to 86bf055d do not say to which hosts an only voter was about to give
	// votes. Those hosts may have elected a primary, and continued without this host.
	r.Behind = r.Behind || (r.Voted && len(r.View.Voters()) == 1)
	m := &Machine{Record: r, config: c, self: self, now: now, startedAt: now, awakeSince: now, savedAt: now, storedView: r.View.ID().Number}
	m.beginView()
	m.reconcileDownAfter()
	m.sealed = r.Voted
	return m
}

// DiskRecord returns the record that the host has to store after a step.
func (m *Machine) DiskRecord() Record {
	r := m.Record
	r.View = cmp.Or(m.pending, r.View)
	r.Voted = r.Voted && m.pending == nil // the vote belongs to the ballot of the current view
	return r
}

// draftView returns a copy of the view to build the next view from. It skips the number of a
// pending view, which may already be on disk.
func (m *Machine) draftView() *View {
	next := m.View.next()
	next.Number = max(next.Number, m.pending.ID().Number+1)
	return next
}

func (m *Machine) beginView() {
	m.viewState = viewState{installedAt: m.now, unblockedAt: m.now, quorumSince: m.now, holdOffUntil: m.now + withClockMargin(m.config.Lease)}
}

// withClockMargin lengthens a duration by 1/64, in case this host's clock runs faster than the
// lease holder's.
func withClockMargin(d time.Duration) time.Duration { return d + d/64 }

// advance sets the current time. It also detects a pause of this process, after which the silence
// of other hosts says nothing about them.
func (m *Machine) advance(now Time) {
	if now-m.now >= m.config.Lease {
		m.awakeSince = now
	}
	if now-m.now >= min(m.downAfter, m.config.Lease)/2 {
		m.excusePause(now)
	}
	m.now = now
}

// Suspended must be called when the clock may have stopped, as when the computer was suspended. It
// cancels this host's lease, and the voters' promises on which a primary's lease rests.
func (m *Machine) Suspended(now Time) {
	m.now, m.awakeSince, m.voidBefore, m.lease = now, now, now, 0
}

// Step runs the protocol once, and returns what the host may do. It must be called after each
// event, and several times per lease period.
func (m *Machine) Step(now Time, in Input) (out Output) {
	m.advance(now)
	m.in = in
	if !in.Unsaved {
		m.savedAt = now
	}
	if in.Takeover {
		m.takeoverSince, m.in.Takeover = cmp.Or(m.takeoverSince, now), !m.takeoverEnded
	} else {
		m.takeoverSince, m.takeoverEnded = 0, false
	}
	if in.LightLease > 0 {
		m.lightLeasesEnd = max(m.lightLeasesEnd, now+in.LightLease)
	}
	if in.InheritedLeasesEnded {
		m.inheritedLeasesEnd = 0
	}
	// Update what is known about the peers, and adopt a newer view if one of them has it.
	m.forgetPeers()
	m.noteLossyLinks()
	m.timeBadLinks()
	m.installDecision()
	paused := !m.isStoringDecision() && m.comparePeerViews()
	if m.View == nil {
		m.bootstrap()
	}
	m.reconcileDownAfter()
	if m.View == nil || m.IsExcluded() {
		m.interimSince = 0
		return Output{DownAfter: m.downAfter, Diverged: m.Diverged}
	}
	// Work toward the next view. Both stepPrimary and stepElection may install a view, so
	// Record.Behind is updated before and after them.
	m.asksWaiver = false
	if !m.isStoringDecision() {
		m.detectEpochEnd()
		m.updateBehind()
		if m.leads() {
			m.stepPrimary(&out)
		}
		m.stepElection(&out)
	}
	m.updateBehind()
	m.stepInterim()
	// Derive the output from the resulting state.
	out.Leads, out.Apart, out.SoleCopy = m.leads(), m.isApart(), m.isSoleCopy()
	out.Spared, out.CannotVote, out.LacksWrites = in.Stopping && m.isSpared(), m.cannotVote(), m.lacksWrites()
	// Count the peers with late heartbeats. This host is blamed only if there are several, because
	// a single late link does not show which end is at fault.
	lateLinks := 0
	for i := range m.peers {
		lateLinks += count(!m.wasPrompt(&m.peers[i], m.config.Lease))
	}
	out.Unsteady, out.LeasesEnded = lateLinks > 1 && m.isUnsteady(m.config.Lease/2), m.leasesEnded
	out.Refused, out.LeasesAge, out.DownAfter = m.wasRefused(), m.leasesAge, m.downAfter
	if out.Leads {
		m.lease = m.primaryLease()
		stepsDown := m.handsOver() || m.yieldsForBadLinks() || (m.onlyHandsOver && !m.View.MayLead(m.self))
		out.Writes = !paused && !out.Apart && !stepsDown && !in.Takeover
		out.Awaited, out.Lights = m.awaited(), m.listedLights()
	}
	if out.Apart {
		m.lease = 0
	}
	out.Follows = m.supportsPrimary() && now < m.supportEnd() && !in.Takeover && !paused
	if m.View.IsInSync(m.self.Process) && !m.epochEnded && !paused {
		out.Lease = m.lease
	}
	if m.interimSince != 0 && !out.Apart && !paused {
		out.Lease, out.ReadsInterim = m.interimLease(), true
	}
	return out
}

// leads reports whether this process is the primary, and has not resigned.
func (m *Machine) leads() bool { return m.View.Epoch().Process == m.self.Process && !m.epochEnded }

// supportsPrimary reports whether this host accepts another host as the primary. With each
// heartbeat it then promises again not to elect a different one.
func (m *Machine) supportsPrimary() bool {
	return m.View != nil && !m.leads() && !m.epochEnded && !m.sealed
}

// position returns the log position that this host announces. It is zero if the host's data must
// not become the cluster's data.
func (m *Machine) position() Position {
	if m.Discard != nil || m.self.Witness || m.hasFilesOfDiscardedBranch() {
		return Position{}
	}
	return m.in.Position
}

// Decided installs the view that the ballot of the current view has decided.
func (m *Machine) Decided(now Time, v *View) {
	m.advance(now)
	m.install(v)
}

// install makes v the current view. The host then elects no other primary for a lease period,
// because v's primary may still hold a lease from the voters of the previous view. The primary's
// next heartbeat can shorten that wait; see shortenHoldOff.
func (m *Machine) install(v *View) {
	if v.Epoch() != m.View.Epoch() {
		m.epochState = epochState{epochEnded: v.Epoch() == m.abandoned, leasesEnded: m.outlastsLeases(v), leasesAge: m.minLeaseAge(v)}
		m.onlyHandsOver = v.Epoch().Process == m.self.Process && !v.MayLead(m.self)
		m.takeoverEnded, m.in.Takeover = m.takeoverSince != 0, false
		if m.View.Epoch().Process == m.self.Process {
			m.abandoned = m.View.Epoch()
		}
		// The light hosts may still hold leases from the previous primary.
		if len(v.Lights) > 0 && !m.leasesEnded {
			m.inheritedLeasesEnd = m.now + m.config.Lease
		}
	}
	m.View, m.Voted, m.in.Ballot = v, false, BallotProgress{}
	m.beginView()
	// Do not wait a whole lease period for a primary that cannot have a lease.
	if m.newPrimaryIsSilent() {
		m.promisedUntil, m.holdOffUntil = m.now, m.now+m.config.Lease/8
	}
}

// newPrimaryIsSilent reports whether the view has a new primary that has not been heard from for a
// lease period, as after a crash during its election. Such a primary cannot hold a lease: it had
// none in the previous view, and with more than two voters it needs their heartbeats to get one.
func (m *Machine) newPrimaryIsSilent() bool {
	v := m.View
	if v.Epoch().First != v.Number || len(v.Voters()) <= 2 || v.Primary == m.Host {
		return false
	}
	return m.silence(v.Primary) >= m.config.Lease
}
