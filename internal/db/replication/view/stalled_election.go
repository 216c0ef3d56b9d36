// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// An election needs the disks of a majority. If those disks stall just after the primary has resigned, there is no
// primary to grant leases until they resume. No write is acknowledged in that time either, so the in-sync hosts
// may keep answering reads, provided that they stop before the next view is decided:
//
//  1. A voter is stalled if it cannot store its vote, and has not told any host that it accepts a proposal. While
//     the other voters are fewer than a majority, the next view cannot have been decided.
//  2. An in-sync host that sees this becomes an interim reader, and announces that (Status.ReadsInterim).
//  3. Each voter holds back its ballot messages for a lease period after such a heartbeat. The reader has a lease
//     once the stalled voters have answered one of these heartbeats.
//  4. When the disks resume, the reader gives up its lease, and its next heartbeat releases the voters.

// interimState is the part of viewState that belongs to reads during a stalled election.
type interimState struct {
	interimSince Time // since when this host has been an interim reader, or 0
	holdsVotes   bool // as of the last step, an interim reader may have a lease that rests on this host
	hasAccepted  bool // this host's ballot has held a proposal
	// hasSentAcceptance means that ballot messages may have left since then, so this host may have helped to decide
	// the next view.
	hasSentAcceptance bool
}

// HoldsVotes reports whether the caller must hold back this host's ballot messages after a step.
func (m *Machine) HoldsVotes() bool { return m.Abstains() || m.holdsVotes }

// isStalled returns Status.Stalled.
func (m *Machine) isStalled() bool { return m.cannotVote() && !m.hasSentAcceptance }

// stepInterim decides whether this host is an interim reader, and whether it holds back its votes.
func (m *Machine) stepInterim() {
	if m.mayReadInterim() {
		m.interimSince = cmp.Or(m.interimSince, m.now)
	} else {
		m.interimSince = 0
	}
	m.holdsVotes = m.interimSince != 0 || m.awaitsInterimReader() || m.mayHaveForgottenReader()
	m.hasAccepted = m.hasAccepted || m.in.Ballot.HasValue
	m.hasSentAcceptance = m.hasSentAcceptance || (m.hasAccepted && !m.HoldsVotes())
}

// mayReadInterim reports whether this host has all acknowledged writes, and stalled voters block the election. A
// takeover needs no ballot, so it ends the reads.
func (m *Machine) mayReadInterim() bool {
	if !m.epochEnded || !m.View.IsInSync(m.self.Process) || m.peerWithMoreWrites() != nil {
		return false
	}
	// The arbiter can make the other host the primary without a ballot, and without this host's knowledge.
	if m.View.Arbiter != "" {
		return false
	}
	takesOver := func(p peer) bool { return p.TakesOver && m.isResponsive(&p) }
	if m.in.Takeover || slices.ContainsFunc(m.peers, takesOver) {
		return false
	}
	return m.blocksBallot(func(*peer) bool { return true })
}

// blocksBallot reports whether the ballot cannot be decided without the stalled voters, counting this host and
// the peers for which counts is true. Only the process that the view lists for a voter knows what that voter has sent.
func (m *Machine) blocksBallot(counts func(*peer) bool) bool {
	return !m.View.hasMajority(func(h Host) bool {
		if h.Process == m.self.Process {
			return !m.isStalled()
		}
		p := m.peer(h.Process)
		return !m.sharesView(p) || !p.Stalled || !counts(p)
	})
}

// interimLease returns the time until which the stalled voters hold back their votes for this host, or 0.
func (m *Machine) interimLease() (end Time) {
	if m.interimSince == 0 {
		return 0
	}
	// A heartbeat from before interimSince has not asked the voter to wait. Among the later ones, find the latest
	// that enough voters have answered.
	for i := range m.peers {
		sent := m.peers[i].Echo
		hasAnswered := func(p *peer) bool { return p.Echo >= sent }
		if sent >= m.interimSince && sent > m.voidBefore && m.blocksBallot(hasAnswered) {
			end = max(end, sent+m.config.Lease)
		}
	}
	return end
}

// awaitsInterimReader reports whether another host may hold a lease as an interim reader.
func (m *Machine) awaitsInterimReader() bool {
	return slices.ContainsFunc(m.peers, func(p peer) bool {
		return p.ReadsInterim && !p.ended && m.now < p.heardAt+withClockMargin(m.config.Lease)
	})
}

// mayHaveForgottenReader reports whether an interim reader may still rely on this host's previous process. That is
// possible for a lease period after the start, until each in-sync host has been heard from or has exited.
func (m *Machine) mayHaveForgottenReader() bool {
	v := m.View
	isFresh := v.Host(m.Host).Process != m.self.Process && m.now < m.startedAt+withClockMargin(m.config.Lease)
	if !isFresh || len(v.Voters()) <= 2 {
		return false
	}
	// There are no interim readers before the primary has resigned or exited.
	if primary := m.peer(v.Epoch().Process); m.sharesView(primary) && !primary.Over {
		return false
	}
	primaryExited := slices.ContainsFunc(m.peers, func(p peer) bool { return p.PrimaryExited && m.sharesView(&p) })
	return slices.ContainsFunc(v.Hosts, func(h Host) bool {
		p := m.peer(h.Process)
		hasExited := m.hasEnded(h) || (h.ID == v.Primary && primaryExited)
		return h.Current && h.ID != m.Host && (p == nil || p.heardAt == 0) && !hasExited
	})
}

// hasSeenPrimaryExit returns Status.PrimaryExited.
func (m *Machine) hasSeenPrimaryExit() bool {
	p := m.peer(m.View.Epoch().Process)
	return p != nil && p.ended
}
