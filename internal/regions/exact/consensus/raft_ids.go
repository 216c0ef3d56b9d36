// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/internal/base/cache"
	"lateral/internal/regions/exact/raftlog"
)

// A Raft ID is first held by the process that created it, and later by each process that resumes
// from the same files. Files can be copied, so a restarted process has to claim the ID, and takes
// no part in Raft until other members have accepted the claim.
//
// Each member accepts one process per ID. It accepts no claim while the current holder is
// reachable, and no claim from a process whose files have an older revision than it has seen. A
// process that is refused, or that finds the holder still running, joins as a new member.
//
// The revision of the files increases with each update that Raft relies on. A successful claim
// advances it to the next generation, which makes all other copies of the files outdated.
//
// A member that is partitioned from the holder cannot distinguish a copy from a restart. So a
// process that does not run where its files were written must be accepted by enough voters that the
// holder cannot have a majority.

// generationShift is the bit position of the generation within a revision. The generation counts
// the restarts that have claimed the Raft ID, and the lower bits count updates.
const generationShift = 40

// A memberRecord holds the name of another member, and the latest revision of its files that this
// member has seen.
type memberRecord struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision,omitempty"`
}

// An idClaim is the state of a process that has resumed from its files but does not hold its Raft
// ID yet.
type idClaim struct {
	released bool // the previous process left the group and was removed from it
	// once the claim is accepted, the revision that must reach the disk; 0 until then
	revision uint64
	led      int // how many ticks of this claim have passed while the group had a leader
}

// process returns the sender ID for this member's messages, whose upper bits are always the Addr of
// this process. It differs from the Raft ID after a restart from files, because that ID contains
// the Addr of the process that created it.
func (m *member) process() uint64 {
	if addrOf(m.id) == m.Addr {
		return m.id
	}
	return uint64(m.Addr)<<incarnationBits | 1
}

// addrFor returns the address of the process that holds the Raft ID id.
func (m *member) addrFor(id uint64) Addr {
	if p := m.peer(id); p != nil {
		return p.addr()
	}
	return addrOf(id)
}

// wantedRaftID returns the Raft ID that p holds or claims.
func (p *peer) wantedRaftID() uint64 { return cmp.Or(p.RaftID, p.process) }

func (p *peer) holdsRaftID() bool { return p.id == p.wantedRaftID() }

// revokeRaftID gives p a placeholder ID that no Raft member has.
func (p *peer) revokeRaftID() { p.id = uint64(p.addr()) << incarnationBits }

func (m *member) hasOldFiles(p *peer) bool {
	return p.Revision < m.memberRecords[p.wantedRaftID()].Revision
}

// assignRaftID decides, after each announcement from p, whether this member accepts p as the holder
// of the Raft ID that p wants.
func (m *member) assignRaftID(p *peer) {
	id := p.wantedRaftID()
	if p.addr() == m.Addr {
		p.id = id
		return
	}
	p.revokeRaftID()
	// Refuse if the ID is in use by this member or by a reachable process, or if p's files are
	// outdated.
	holder := m.peer(id)
	taken := id == m.id || m.reachable(holder)
	if taken || m.hasOldFiles(p) {
		return
	}
	if holder != nil {
		// The previous holder is unreachable. Take the ID from it, and cancel snapshots that were
		// being sent to it.
		holder.revokeRaftID()
		for _, t := range m.transfers {
			t.failed = t.failed || t.to == id
		}
	}
	p.id = id
	if m.inGroup(id) {
		if m.memberRecords == nil {
			m.memberRecords = map[uint64]memberRecord{}
		}
		m.memberRecords[id] = memberRecord{p.name(), p.Revision}
	}
}

// sender returns the Raft ID of the sender of msg, and whether the sending process holds that ID.
func (m *member) sender(msg *message) (id uint64, holds bool) {
	p := m.peerAt(addrOf(msg.from))
	if p != nil && p.process == msg.from {
		id, holds = p.id, p.holdsRaftID() && !p.Claiming
	} else { // the sender's announcement has not arrived yet
		id, holds = msg.from, m.peer(msg.from) == nil
	}
	return id, holds && (msg.kind != kindRaft || msg.raft.GetFrom() == id)
}

// claimVerdicts returns the processes of this group whose ID claims this member accepts, and the
// processes that it permanently refuses because their files are outdated.
func (m *member) claimVerdicts() (accepts, refuses []Addr) {
	for _, p := range m.peers {
		switch {
		case p.group != m.group, p.addr() == m.Addr, !m.reachable(p):
		case m.hasOldFiles(p):
			refuses = append(refuses, p.addr())
		case p.Claiming && p.holdsRaftID():
			accepts = append(accepts, p.addr())
		}
	}
	return accepts, refuses
}

// guardRaftID checks that this member is still entitled to its Raft ID, and makes it a new member
// if not. It is called at each tick while the member is in a group.
func (m *member) guardRaftID() {
	maps.DeleteFunc(m.memberRecords, func(id uint64, _ memberRecord) bool { return !m.inGroup(id) })
	if m.store == nil {
		return
	}
	refuses := func(p *peer) bool { return p.group == m.group && slices.Contains(p.Refuses, m.Addr) }
	if twin := m.findPeer(m.yieldsTo); twin != nil {
		m.store.setAside = m.idClaim == nil
		m.giveUpRaftID(slog.LevelWarn, "its state directory is a copy of that of "+twin.name()+", which is also running")
	} else if p := m.findPeer(refuses); p != nil && m.leader == 0 {
		m.giveUpRaftID(slog.LevelWarn, "its files are older than "+p.name()+" has seen them: they are a copy, a backup, or truncated")
	}
}

// yieldsTo reports whether p wants this member's Raft ID and has the stronger right to it. That
// happens when a state directory was copied. The rules are, in order:
//
//   - A process that holds the ID beats one that only claims it.
//   - Of two claimants, the one with the newer files wins.
//   - Of two holders, one that has a leader wins, and then the one whose files have the earlier
//     generation, since that is the original.
//   - The lower address breaks ties.
func (m *member) yieldsTo(p *peer) bool {
	if p.wantedRaftID() != m.id {
		return false
	}
	claims, durable := m.idClaim != nil, m.store.durable
	order := cmp.Compare(bit(claims), bit(p.Claiming))
	if claims {
		order = cmp.Or(order, cmp.Compare(p.Revision, durable))
	} else {
		order = cmp.Or(order, cmp.Compare(bit(p.Leader != 0), bit(m.executor() != 0)),
			cmp.Compare(durable>>generationShift, p.Revision>>generationShift))
	}
	return cmp.Or(order, cmp.Compare(m.Addr, p.addr())) > 0
}

// giveUpRaftID discards this member's Raft ID and state, so that it joins as a new member. Its
// files stay until it has received a snapshot from the group.
func (m *member) giveUpRaftID(level slog.Level, why string) {
	if m.store.setAside {
		why += "; its files in " + m.Disk.Dir + " will be renamed with the suffix .old"
	}
	m.notify(level, "exact region joins as a new member, as %s", why)
	m.Ended = m.id
	m.reset()
}

// lacksAcknowledged reports whether in is a heartbeat whose commit index is beyond the end of a log
// that was loaded from disk. The files have then lost entries that this member had acknowledged.
func (m *member) lacksAcknowledged(in *pb.Message) bool {
	if !m.resumed || in.GetType() != pb.MsgHeartbeat {
		return false
	}
	_, last := m.lastEntry()
	return in.GetCommit() > last
}

// tickClaim advances this member's claim to its Raft ID. It is called at each tick until the claim
// is settled.
func (m *member) tickClaim() {
	c, s := m.idClaim, m.store
	if m.findPeer(func(p *peer) bool { return p.group == m.group && p.Leader != 0 }) != nil {
		c.led++
	}
	successor := m.findPeer(func(p *peer) bool { return p.group != m.group && p.Leader != 0 && m.holdsWrites(p) })
	switch {
	case c.revision != 0:
		// The claim was accepted. It takes effect once the new generation is on disk.
		if s.durable >= c.revision {
			m.idClaim = nil
			// Start numbering requests above the numbers that earlier processes used. The log may
			// still deliver replies to their requests, which must not match a new request.
			m.requests.attempts = c.revision
			m.leaderHeard, m.campaignAt = m.ticks, m.ticks+2+m.rand.IntN(leaderTicks)
		}
	case c.released && successor != nil:
		s.setAside = true
		m.giveUpRaftID(slog.LevelWarn, "it had left its group, and "+successor.name()+" serves another group")
	case m.claimObstacle() == "":
		// The claim is accepted. Write the next generation, which makes other copies of the files
		// outdated.
		c.revision = (s.revision>>generationShift + 1) << generationShift
		s.revision, s.note = c.revision, m.encodeNote()
		m.queueUpdate(raftlog.Update{Note: s.note})
	case c.led > 2*replaceTicks:
		m.giveUpRaftID(slog.LevelInfo, "the group works without it: "+m.claimObstacle())
	}
}

// claimObstacle explains why the claim to the Raft ID cannot succeed yet. It returns "" if the
// claim can succeed.
func (m *member) claimObstacle() string {
	why, _ := m.diagnoseClaim()
	return why
}

// diagnoseClaim explains why the claim to the Raft ID cannot succeed yet, with advice for the
// operator. why is "" if the claim can succeed.
func (m *member) diagnoseClaim() (why, advice string) {
	accepts := func(p *peer) bool { return p.group == m.group && slices.Contains(p.Accepts, m.Addr) }
	// unsure counts the other voters that have not accepted the claim.
	voters, unsure := m.conf.GetVoters(), 0
	for _, id := range voters {
		if p := m.peer(id); id != m.id && !(m.reachable(p) && accepts(p)) {
			unsure++
		}
	}
	alone := slices.Equal(voters, []uint64{m.id})
	undecided := m.findPeer(func(p *peer) bool { return p.group == m.group && !accepts(p) })
	switch {
	case undecided != nil:
		return "this member has restarted, and waits for " + undecided.name() + " to accept it", cache.AdviceOther
	case unsure == 0 && !alone:
		return "", ""
	case m.ticks <= settleTicks, m.ticks <= replaceTicks && (m.unknownLinks() > 0 || m.unlinked != ""):
		return "this member has restarted, and looks for the others", cache.AdviceOther
	case alone:
		return "", ""
	case m.findPeer(accepts) == nil:
		return fmt.Sprintf("this member has restarted, and waits for %s, which may have later writes; "+
			"if they stay down, recover the region", m.missingVoters()), cache.AdviceRecover
	case unsure >= len(voters)/2 && !m.samePlace():
		// The files may be a copy, and the original could still form a majority with the voters
		// that have not accepted.
		return fmt.Sprintf("this member's files were written under another name, path or address, so it waits for %s, "+
			"with which the files' original owner may still be working; if they stay down, recover the region", m.missingVoters()), cache.AdviceRecover
	}
	return "", ""
}
