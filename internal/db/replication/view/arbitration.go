// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// An arbiter is a store outside the cluster that holds a token, and lets at most one process win that token (package
// arbiter). A view with two voters is arbitrated if it contains such a token. These rules then apply:
//
//   - The primary's lease rests on the replica's promise.
//   - Only the two processes that the view lists may claim the token, and only once the other process has no lease.
//     A restarted host cannot know what was decided after its exit, so it never claims. That is why exits and
//     handovers need no arbiter, and why the token is not stored on disk.
//   - The primary continues alone if it has won the token, or if the replica can no longer use the token: the replica
//     has waived its vote, has restarted, or has exited during its promise.
//   - The replica continues alone if it has won the token, or if the primary has exited or resigned as in any pair.
//     It does neither once it has waived its vote, or has voted in an election.
//   - Winning decides nothing by itself. If the hosts reconnect first, they keep their roles and agree on a new token.
//   - Every change of the token, the voters or the primary passes through a view with a single voter. So two hosts
//     that are one view apart never use different tokens.
//   - A host stores the view in which it has the only vote before it acts on that view, so its next process can speak
//     for it. It also stores the view that gives the second vote back (Machine.shareVotes).

// ArbiterInput is what a host knows about the arbiter.
type ArbiterInput struct {
	Enabled bool   // the operator has set up an arbiter
	Token   string // the last token that this process has found, or ""
	Won     string // the last token that this process has won, or ""
}

// arbitrationState is the part of viewState for an arbitrated view.
type arbitrationState struct {
	asksWaiver    bool // as of the last step, the primary wants the replica to waive its vote
	replicaExited bool // the replica has exited during its promise, and so has not continued alone
	waived        bool // this replica lets the primary decide the next view alone
}

// SuitsArbiter reports whether the cluster has exactly two permanent hosts, and both hold data.
func (v *View) SuitsArbiter() bool {
	return v.permanentHosts() == 2 && v.countHosts(func(h Host) bool { return !h.Ephemeral && h.Witness }) == 0
}

// IsArbitrated reports whether the arbiter decides which host continues if the two voters lose contact.
func (v *View) IsArbitrated() bool { return v != nil && v.Arbiter != "" }

// WithoutToken returns the view in the form in which it is stored.
func (v *View) WithoutToken() *View {
	if !v.IsArbitrated() {
		return v
	}
	stored := *v
	stored.Arbiter = ""
	return &stored
}

// keepOnlyPrimarysVote makes the primary the only voter of a view that is being built.
func (v *View) keepOnlyPrimarysVote() {
	v.Arbiter = ""
	for i := range v.Hosts {
		v.Hosts[i].Votes = v.Hosts[i].ID == v.Primary
	}
}

// usesArbiter reports whether a view that is being built has the two voters between which the arbiter decides.
func (m *Machine) usesArbiter(next *View) bool {
	ephemeralVoters := next.countHosts(func(h Host) bool { return h.Votes && h.Ephemeral })
	return m.in.Arbiter.Enabled && next.SuitsArbiter() && len(next.Voters()) == 2 && ephemeralVoters == 0
}

// assignToken sets the token of a view whose votes have just been assigned. If the current view cannot lead to that
// view directly, assignToken turns it into the intermediate view with a single voter.
func (m *Machine) assignToken(next *View) {
	v, used := m.View, m.usesArbiter(next)
	next.Arbiter = ""
	if used {
		next.Arbiter = m.agreedToken(next)
	} else if !v.IsArbitrated() {
		return
	}
	other, isPair := m.otherVoter()
	unchanged := isPair && next.IsInSync(other.Process) && next.Arbiter == v.Arbiter
	// A replica that is only listed until its lease expires does not get its vote back.
	isLeaving := func(h Host) bool { return h.Votes && h.ID != m.Host && !m.keepsInSync(h) }
	staysAlone := len(v.Voters()) == 1 && slices.ContainsFunc(next.Hosts, isLeaving)
	if next.Epoch() != v.Epoch() || (len(v.Voters()) > 1 && !unchanged) || staysAlone {
		next.keepOnlyPrimarysVote()
	}
}

// agreedToken returns the token that both voters of a view have found. While their tokens differ, it returns the
// current view's token. Without any token, the hosts form an ordinary pair.
func (m *Machine) agreedToken(next *View) string {
	own := m.in.Arbiter.Token
	for _, h := range next.Hosts {
		if p := m.peer(h.Process); h.Votes && p != nil && own != "" && p.ArbiterToken == own {
			return own
		}
	}
	return m.View.Arbiter
}

// arbitratedLease returns the time until which the replica has promised not to claim the token.
func (m *Machine) arbitratedLease() Time {
	other, _ := m.otherVoter()
	p := m.peer(other.Process)
	if p == nil || !p.Grants || p.View.Epoch() != m.View.Epoch() || p.Echo <= m.voidBefore {
		return 0
	}
	return m.promisedBy(p)
}

// noteReplicaExit records the exit of the replica, if the replica cannot have continued alone before its exit.
func (m *Machine) noteReplicaExit(process Process) {
	if other, _ := m.otherVoter(); m.View.IsArbitrated() && m.leads() && other.Process == process {
		m.replicaExited = m.replicaExited || m.now < m.arbitratedLease()
	}
}

// replicaHasWaived reports whether the replica has not continued alone, and never will in this view.
func (m *Machine) replicaHasWaived() bool {
	other, _ := m.otherVoter()
	p := m.runningPeer(other.ID)
	if !m.sharesView(p) {
		return false
	}
	if p.Process != other.Process {
		return m.hasEnded(other)
	}
	return p.Waived
}

// answerWaiverRequest waives this replica's vote if the primary's heartbeat asks for that. The heartbeat must show that
// the link works in both directions. Otherwise the primary would not learn of the waiver, and neither host could serve.
func (m *Machine) answerWaiverRequest(primary *peer) {
	if primary.AsksWaiver && m.sharesView(primary) && primary.heardAt == m.now && m.supportsPrimary() {
		m.waived = true
	}
}

// needsOnlyVote reports whether the primary has to leave an arbitrated view, given the view that it wants next.
func (m *Machine) needsOnlyVote(next *View) bool {
	return m.View.IsArbitrated() && (!next.IsArbitrated() || m.replicaHasWaived())
}

// takeOnlyVote works toward the view in which the primary is the only voter. All other changes of wanted follow later.
func (m *Machine) takeOnlyVote(wanted *View, out *Output) {
	other, _ := m.otherVoter()
	drops := !wanted.IsInSync(other.Process)
	next := m.draftView()
	next.keepOnlyPrimarysVote()
	for i := range next.Hosts {
		if h := &next.Hosts[i]; h.ID == other.ID && drops {
			h.Current = false
		}
	}
	// The token may only be used to drop the replica, because a replica with a lease takes over when the primary exits.
	switch {
	case m.replicaExited:
		m.install(next)
	case m.replicaHasWaived(), drops && m.hasWonToken():
		m.pending = next
	case drops:
		m.asksWaiver, out.Claim = true, m.View.Arbiter
	default:
		// A primary with a failed disk could not give the vote back.
		m.asksWaiver = !m.in.Unsaved
	}
}

func (m *Machine) hasWonToken() bool { return m.in.Arbiter.Won == m.View.Arbiter }

// MayClaim reports whether this process would ask the arbiter if the other host stopped responding.
func (m *Machine) MayClaim() bool {
	own := m.View.Host(m.Host)
	isListed := own.Votes && own.Process == m.self.Process
	hasResigned := m.View.Epoch().Process == m.self.Process && m.epochEnded
	return m.View.IsArbitrated() && isListed && m.hasData() && !hasResigned && !m.waived && !m.sealed
}

// replicaClaimIsDue reports whether this replica should claim the token now. It leaves the primary a head start, so
// that a partition normally causes no failover. After a pause, it first waits for the primary's heartbeats.
func (m *Machine) replicaClaimIsDue() bool {
	// The hosts have last heard each other up to a heartbeat interval apart, so the head start must be longer than that.
	headStart := min(m.config.Lease/8, m.downAfter/4)
	promiseEnded := m.now >= m.supportEnd()+headStart
	return m.free && m.MayClaim() && promiseEnded && m.now-m.awakeSince >= m.config.Lease/2 && !m.awaitsPeerWithMoreWrites()
}

// claimAsReplica asks for the token, and decides the view with this host as the primary once it has won.
func (m *Machine) claimAsReplica(out *Output) {
	if !m.hasWonToken() {
		out.Claim = m.View.Arbiter
		return
	}
	// If this host has voted, the primary may have decided one more view, which may have dropped an ephemeral host.
	// Skip the number of that view, so that the primary recognizes the new view as its successor.
	next := m.draftView()
	next.Number += uint64(count(m.Voted))
	for i := range next.Hosts {
		next.Hosts[i].Current = next.Hosts[i].ID == m.Host
	}
	next.withEpoch(m.Host, Epoch{EpochID: EpochID{First: next.Number, Process: m.self.Process}, Start: m.in.Position})
	next.keepOnlyPrimarysVote()
	m.pending, m.sealed = next, true
}

// isStoringDecision reports whether this host has decided to leave an arbitrated view, and waits for its disk. The
// decision may already be stored, so the host must not take part in any other view change.
func (m *Machine) isStoringDecision() bool { return m.pending != nil && m.View.IsArbitrated() }

// installDecision installs the view that isStoringDecision waits for. A failed disk must not stop the only host that
// may serve, so the wait ends after a lease period.
func (m *Machine) installDecision() {
	diskFailed := m.now-max(m.savedAt, m.awakeSince) >= m.config.Lease
	if m.isStoringDecision() && (!m.in.Unsaved || diskFailed) {
		m.install(m.pending)
	}
}

// doubtsSuccessor reports whether the primary should postpone a handover, because the replica's heartbeat is overdue.
// A primary that has resigned cannot claim the token, and so would have to wait for a replica that has just died.
func (m *Machine) doubtsSuccessor() bool {
	if !m.View.IsArbitrated() {
		return false
	}
	other, _ := m.otherVoter()
	return m.silence(other.ID) > m.config.Prompt
}
