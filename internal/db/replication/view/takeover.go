// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// takesOver reports whether this host should become the primary without a ballot. That takes either
// the operator's request, or evidence that no other host can be serving. Silence is no such evidence.
func (m *Machine) takesOver() bool {
	switch {
	case m.self.Witness || !m.in.Idle || (m.in.Partial && !m.self.Ephemeral) || m.runningPeer(m.Host) != nil:
		return false
	case m.awaitsInterimReader():
		return false
	case m.in.Takeover && !m.awaitsElection():
		return true
	case !m.free, m.awaitsPeerWithMoreWrites(), m.in.Damaged && m.nominee() == nil:
		return false
	case m.isStranded():
		return true
	}
	// The remaining cases need a view with one or two voters.
	_, found := m.otherVoter()
	switch {
	case !found:
		// A sole voter that has restarted first gives the other hosts time to find it and report a
		// newer view.
		onlyVoter := len(m.View.Voters()) == 1 && m.View.Primary == m.Host
		return onlyVoter && (m.hasData() || m.nominee() != nil) && !m.awaitsFirstAnswers() && m.now-m.awakeSince >= m.config.Discovery
	case !m.hasData(), m.waived:
		return false
	}
	// The primary of a two-host cluster has exited or resigned, and this host is certain to have all
	// its writes.
	return m.mayTakeOver && !m.Voted && m.View.IsInSync(m.self.Process)
}

// TakeoverPatience returns how long an operator's takeover waits for an election; see awaitsElection. A host that
// has just started needs Discovery and one lease period to become the primary.
func (c Config) TakeoverPatience() time.Duration { return c.Discovery + c.Lease*3/2 }

// awaitsElection reports whether an operator's takeover has to wait, because no host is missing, and a peer
// may become the primary at any moment. The takeover would remove no host, so nothing would keep that peer's
// branch from replacing this one. The wait is limited, in case the hosts cannot elect a primary.
func (m *Machine) awaitsElection() bool {
	isMissing := func(h Host) bool { return !m.isPresent(h) }
	if m.leads() || m.followsLivePrimary() || slices.ContainsFunc(m.View.Hosts, isMissing) {
		return false
	}
	return slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		p := m.runningPeer(h.ID)
		return h.Current && p != nil && !p.Damaged && m.now-max(m.takeoverSince, p.firstSeenAt) < m.config.TakeoverPatience()
	})
}

// installOwn installs a view that this host has decided without a ballot, and notes whether the operator has asked for it.
func (m *Machine) installOwn(v *View) {
	isRequested := m.in.Takeover
	m.install(v)
	m.tookOver = isRequested
}

// TookOver reports whether this host has begun the current epoch at the operator's request.
func (m *Machine) TookOver() bool { return m.tookOver }

// dismissMissingHosts removes the missing hosts from the view of an operator's takeover. They may be
// serving behind a partition, or may restart and serve, and their removal keeps that branch from ever
// replacing this one.
func (m *Machine) dismissMissingHosts(next *View) {
	next.Hosts = slices.DeleteFunc(next.Hosts, func(h Host) bool {
		if m.isPresent(h) {
			return false
		}
		next.Removed = appendBounded(next.Removed, h.ID, maxRemoved)
		next.Dismissed = appendBounded(next.Dismissed, Host{Identity: h.Identity, Addrs: h.Addrs}, maxDismissed)
		return true
	})
}

// isStranded reports whether this host should take over because an election would need hosts that
// will not return. It is false if a reachable peer would be a better primary, or still supports the
// current one.
//
// This also applies to a host that is shutting down. The missing hosts count as lost for good, so
// postponing the takeover until the restart would save none of their writes.
func (m *Machine) isStranded() bool {
	better := func(p peer) bool { return m.sharesView(&p) && (!p.Free || (!p.Witness && m.outranks(&p))) }
	return m.needsLostHosts() && !slices.ContainsFunc(m.peers, better)
}

// needsLostHosts reports whether no election is possible without hosts that are lost for good,
// because they hold the majority or are the only in-sync voters.
func (m *Machine) needsLostHosts() bool {
	v := m.View
	candidate := func(h Host) bool { return h.Current && h.Votes && m.isPresent(h) }
	if v.hasMajority(m.isPresent) && slices.ContainsFunc(v.Hosts, candidate) {
		return false
	}
	mayReturn := func(h Host) bool { return (h.Votes || h.Current) && !m.isPresent(h) && !m.isLost(h) }
	return !slices.ContainsFunc(v.Hosts, mayReturn)
}

// isLost reports whether a missing host is ephemeral, and its process is known to be gone, together
// with its data and its vote. Silence is not enough, since the minority side of a network partition
// would then keep serving too.
func (m *Machine) isLost(h Host) bool {
	return m.hasSeenLoss(h) || m.trustsReportOfLoss(h)
}

// hasSeenLoss reports whether this host has its own evidence that the process of an ephemeral host is gone.
// Absence from DNS is no evidence, because a platform also drops the addresses of hosts behind a partition.
func (m *Machine) hasSeenLoss(h Host) bool {
	return h.Ephemeral && (m.hasEnded(h) || m.hasSuccessorAtAddress(h))
}

// trustsReportOfLoss reports whether this host may rely on a witness's evidence that an ephemeral host
// is gone. If all hosts with data are replaced at once, only the witness has such evidence, and the
// witness cannot become the primary.
//
// The report counts only if every listed host is present or lost, because a missing host may have taken
// over on its own evidence, even if it has no vote. Several new hosts may still act on the same report.
// Each of their views then needs the witness's vote for a lease, and the witness supports only one primary.
func (m *Machine) trustsReportOfLoss(h Host) bool {
	isReported := func(h Host) bool {
		return slices.ContainsFunc(m.peers, func(p peer) bool {
			return slices.Contains(p.Lost, h.ID) && m.sharesView(&p) && !p.Stopping && m.View.Host(p.ID).Process == p.Process
		})
	}
	mayRun := func(h Host) bool { return !m.isPresent(h) && !m.hasSeenLoss(h) && !isReported(h) }
	return isReported(h) && !slices.ContainsFunc(m.View.Hosts, mayRun)
}

// lossesToReport returns the value of Heartbeat.Lost.
func (m *Machine) lossesToReport() (lost []HostID) {
	if !m.self.Witness {
		return nil
	}
	for _, h := range m.View.hosts() {
		if !m.isPresent(h) && m.hasSeenLoss(h) {
			lost = append(lost, h.ID)
		}
	}
	return lost
}

// hasSuccessorAtAddress reports whether another process runs under a missing host's name and at its
// address, which shows that the host's process has exited. An ephemeral host has a new ID at each start,
// so hasEnded does not recognize its successor.
func (m *Machine) hasSuccessorAtAddress(h Host) bool {
	succeeds := func(p peer) bool { return m.isResponsive(&p) && p.Name == h.Name && h.hasAnyAddr(p.addrs) }
	return slices.ContainsFunc(m.peers, succeeds) || (m.self.Name == h.Name && h.hasAnyAddr(m.ownAddrs(nil)))
}

// Views normally form a single line. They fork into two branches if an operator takes over while the
// missing hosts still serve, or if a host or the arbiter is cloned or set back to an old image. This
// file decides what a host does when it meets a view of another branch. Branches are never merged:
//
//   - A branch that has removed hosts of the other branch never yields to it.
//   - If both branches have removed hosts of each other, they stay apart.
//   - If neither has, the branch with more writes keeps serving.
//
// A host that leaves its branch keeps any writes that the other branch lacks, and then serves nothing
// until the operator joins it again (Record.Diverged).

// A Discard describes keys that the next full sync replaces, although the cluster may lack them.
// The host saves them to a file first.
type Discard struct {
	With string `json:"with"` // the name of the primary whose data replaces them
	// Time is the timestamp of the last write that the cluster has too, or 0 if there is none.
	Time uint64 `json:"time,omitempty"`
	// Revoke is set only in the records of releases up to 5c49f551. Nothing reads it, but the
	// checksum of the file includes it.
	Revoke bool `json:"revoke,omitempty"`
}

// comparePeerViews compares this host's view with the view of each peer, and adopts a peer's view
// where it should. It reports whether this host has met another branch, and must stop writing and
// following until it is settled which branch continues.
func (m *Machine) comparePeerViews() (paused bool) {
	m.apart = false
	for i := range m.peers {
		p := &m.peers[i]
		switch {
		case !m.isResponsive(p) || p.View == nil || m.View.HasRemoved(p.ID) || m.IsExcluded():
		case m.View == nil && p.Apart:
		case m.View == nil:
			m.join(p)
		case !m.View.IsRelated(p.View):
			paused = m.compareUnrelatedView(p) || paused
		case p.View.ID() != m.View.ID():
			paused = m.compareRelatedView(p) || paused
		case p.Clone:
			// A peer reports that another running process has this host's ID.
			m.becomeNewHost()
			m.epochEnded = m.leads()
		}
	}
	return paused
}

// becomeNewHost gives this host an ID that its view has never listed.
func (m *Machine) becomeNewHost() {
	id := HostID(m.self.Process) & MaxHostID
	for id == 0 || m.View.HasRemoved(id) || m.View.Host(id).ID != 0 {
		id = (id + 1<<32) & MaxHostID
	}
	m.Host, m.self.ID = id, id
}

// compareRelatedView decides whether to keep this host's view or to adopt a peer's different view.
// It also handles unrelated clusters that have no permanent hosts. It reports whether this host has to
// pause; see comparePeerViews.
func (m *Machine) compareRelatedView(p *peer) (paused bool) {
	switch {
	case m.View.descendsFrom(p.View), m.View.Excludes(p.View):
	case m.continuesIn(p.View):
		m.install(p.View)
	case p.View.Excludes(m.View):
		return m.leaveBranch(p)
	case m.followsLivePrimary(): // leave the decision to the primary
	case p.Process == m.View.Epoch().Process, m.losesTo(p):
		return m.leaveBranch(p)
	default:
		// Both primaries pause writes, so that their write counts stay fixed until one of them has
		// stepped down.
		return m.leads() && p.View.Epoch().Process == p.Process && !p.Over
	}
	return false
}

// continuesIn reports whether the host can adopt a later view without looking at its own data.
func (r *Record) continuesIn(later *View) bool {
	return !r.IsExcluded() && later.descendsFrom(r.View) && !later.HasDismissed(r.Host)
}

// Excludes reports whether v has removed a host that the other view still lists. The other view is
// then either older, or from a history that a takeover has replaced.
func (v *View) Excludes(other *View) bool {
	return slices.ContainsFunc(other.hosts(), func(h Host) bool { return v.HasRemoved(h.ID) })
}

// Precedes reports whether a host with the view v should move on to the given view, because that view
// descends from v, or has replaced v's branch by a takeover.
func (v *View) Precedes(later *View) bool {
	return later.descendsFrom(v) || (later.Excludes(v) && !v.Excludes(later))
}

// leaveBranch adopts the view of a peer whose branch replaces this host's. It reports whether this
// host first has to stop writing and following, so that its log is final.
func (m *Machine) leaveBranch(p *peer) (paused bool) {
	dismissed := p.View.HasDismissed(m.Host)
	// Unless a takeover has removed this host, it waits for the operator only if it has a disk, and
	// can compare the two histories. A host that has merely been away for more than maxEpochs cannot.
	if !dismissed && (m.self.Ephemeral || !m.View.sharesEpoch(p.View)) {
		m.discardFor(p)
		return false
	}
	if !m.in.Idle {
		return true
	}
	own := m.position()
	m.Diverged = own.Writes > m.View.sharedWrites(own, p.View)
	m.install(p.View)
	// The old ID stays removed, so that no view or vote of the old branch can ever count again.
	if dismissed && !m.Diverged {
		m.becomeNewHost()
	}
	return false
}

// followsLivePrimary reports whether this host follows a primary that is running and has not
// resigned.
func (m *Machine) followsLivePrimary() bool {
	primary := m.peer(m.View.Epoch().Process)
	return m.isResponsive(primary) && primary.View.Epoch() == m.View.Epoch() && !m.epochEnded
}

// compareUnrelatedView decides between two clusters that were created independently. Their write
// counts do not show which one the operator wants to keep, so the smaller cluster only stops
// serving.
//
// A cluster's data is discarded automatically in two cases: if it is empty, or if neither cluster
// has a permanent host, and thus neither a disk nor an operator.
func (m *Machine) compareUnrelatedView(p *peer) (paused bool) {
	own, theirs := m.in.Position.Writes, p.Position.Writes
	counted := p.View.Host(p.ID).Current && !p.Behind
	knowsAll := m.View.Host(m.Host).ID == 0 || (m.hasData() && !m.Behind)
	size := cmp.Compare(len(p.View.Hosts), len(m.View.Hosts))
	smaller := size > 0 || (size == 0 && m.losesTo(p))
	switch {
	case m.View.permanentHosts() == 0 && p.View.permanentHosts() == 0:
		return m.compareRelatedView(p)
	case m.followsLivePrimary():
	case p.Process == m.View.Epoch().Process, own == 0 && knowsAll && (theirs > 0 || smaller):
		m.discardFor(p)
	case theirs > 0 || !counted:
		m.apart = m.apart || smaller
	}
	return false
}

// isApart reports whether this host's cluster has stopped serving, because it has met a larger,
// unrelated cluster.
func (m *Machine) isApart() bool {
	return m.apart || (m.followsLivePrimary() && m.peer(m.View.Epoch().Process).Apart)
}

// losesTo reports whether this host's branch has to yield to a peer's branch, which is
// the case if the peer has announced more writes. Ties go to the later epoch. A peer's real count
// is at least what it has announced, so the two sides cannot both conclude that they have lost.
func (m *Machine) losesTo(p *peer) bool {
	if !p.View.Host(p.ID).Current || p.Position.Epoch == (EpochID{}) {
		return false
	}
	// Do not yield to an ephemeral peer that is stopping: its data would vanish before it could
	// send this host a full sync.
	if p.Ephemeral && p.Stopping {
		return false
	}
	own := m.in.Position.Writes
	// This host is not in sync, so its own count may be too low for its side. That side's primary
	// has at least the writes that its epoch began with, even if it has not learned of its role
	// yet.
	if !m.View.Host(m.Host).Current {
		own = max(own, m.View.start().Writes)
	}
	return cmp.Or(cmp.Compare(p.Position.Writes, own), p.View.Epoch().compare(m.View.Epoch())) > 0
}

// discardFor adopts the view of a peer whose data is going to replace all data of this host.
func (m *Machine) discardFor(p *peer) {
	if m.position().Writes > 0 || m.leads() {
		m.Discard = &Discard{With: p.View.Host(p.View.Primary).Name}
	}
	m.install(p.View)
}

// Loss returns a Discard if data at position p may include acknowledged writes that a later primary
// started without. Otherwise it returns nil.
func (v *View) Loss(p Position) *Discard {
	for _, e := range v.Epochs {
		later := p.Epoch != EpochID{} && e.First > p.Epoch.First
		if later && e.Lossy && v.comparePositions(p, e.Start) > 0 && p.Index != e.Start.Index {
			return &Discard{With: v.Host(v.Primary).Name, Time: e.Start.Time}
		}
	}
	return nil
}
