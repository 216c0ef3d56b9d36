// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"lateral/cache"
	"lateral/internal/regions/exact/raftlog"
)

// A seat is an id of Raft. The process that made it holds it first, and then each that resumes from
// its files. Files can be copied, so a process has to claim the seat, and takes no part in Raft
// until others have accepted it. Each member accepts one process for a seat: none while the holder
// is reachable, and none with an older revision of the files than it has seen. A process that is
// refused, or finds the holder itself, joins as a new member.
//
// A revision grows with each update that Raft relies on, and to the next generation when a claim
// succeeds, which outdates all other copies.
//
// A member that is cut off from the holder cannot tell a copy from a restart. So a process that
// does not run where the files were written needs so many voters that the holder has no majority left.

const generationShift = 40

// memberRecord is what a member knows of another one.
type memberRecord struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision,omitempty"`
}

// A idClaim is the state of a process that has resumed and does not hold its seat yet.
type idClaim struct {
	released bool   // see note
	revision uint64 // that has to be durable, once the claim has succeeded
	led      int    // ticks in which the group had a leader
}

// process returns the id by which messages leave this member. It has the Addr of the process.
func (m *member) process() uint64 {
	if addrOf(m.id) == m.Addr {
		return m.id
	}
	return uint64(m.Addr)<<incarnationBits | 1
}

// addrFor returns the process that holds a seat.
func (m *member) addrFor(id uint64) Addr {
	if p := m.peer(id); p != nil {
		return p.addr()
	}
	return addrOf(id)
}

// wantedRaftID returns the seat that a peer holds or claims.
func (p *peer) wantedRaftID() uint64 { return cmp.Or(p.RaftID, p.process) }

func (p *peer) holdsRaftID() bool { return p.id == p.wantedRaftID() }

// revokeRaftID gives a peer an id that no member has.
func (p *peer) revokeRaftID() { p.id = uint64(p.addr()) << incarnationBits }

func (m *member) hasOldFiles(p *peer) bool {
	return p.Revision < m.memberRecords[p.wantedRaftID()].Revision
}

// assignRaftID follows each beacon.
func (m *member) assignRaftID(p *peer) {
	id := p.wantedRaftID()
	if p.addr() == m.Addr {
		p.id = id
		return
	}
	p.revokeRaftID()
	holder := m.peer(id)
	taken := id == m.id || m.reachable(holder)
	if taken || m.hasOldFiles(p) {
		return
	}
	if holder != nil {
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

// sender returns the seat from which a message has come, and whether its process holds that.
func (m *member) sender(msg *message) (id uint64, holds bool) {
	p := m.peerAt(addrOf(msg.from))
	if p != nil && p.process == msg.from {
		id, holds = p.id, p.holdsRaftID() && !p.Claiming
	} else { // its beacon is under way
		id, holds = msg.from, m.peer(msg.from) == nil
	}
	return id, holds && (msg.kind != kindRaft || msg.raft.GetFrom() == id)
}

// claimVerdicts returns the processes of this group with claims that this member accepts, and those that it refuses for good.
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

// guardRaftID is called at each tick of a member of a group, and may make it a new one.
func (m *member) guardRaftID() {
	maps.DeleteFunc(m.memberRecords, func(id uint64, _ memberRecord) bool { return !m.inGroup(id) })
	if m.store == nil {
		return
	}
	refuses := func(p *peer) bool { return p.group == m.group && slices.Contains(p.Refuses, m.Addr) }
	leadsWithoutRaftIDs := func(p *peer) bool { return p.group == m.group && p.Leader == p.id && !m.bothSupport(p, versionRaftIDs) }
	if twin := m.findPeer(m.yieldsTo); twin != nil {
		m.store.setAside = m.idClaim == nil
		m.giveUpRaftID(slog.LevelWarn, "its state directory is a copy of that of "+twin.name()+", which runs too")
	} else if p := m.findPeer(refuses); p != nil && m.leader == 0 {
		m.giveUpRaftID(slog.LevelWarn, "its files are older than "+p.name()+" has seen them: a copy, a backup, or cut short")
	} else if m.resumed && m.findPeer(leadsWithoutRaftIDs) != nil {
		m.giveUpRaftID(slog.LevelInfo, "the leader is of an earlier release")
	}
}

// yieldsTo reports whether another process has this member's seat, and the better right to it. Of
// two that hold it, the one of the earlier generation is the original.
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

// giveUpRaftID makes this a new member. Its files stay until it has a copy from the group.
func (m *member) giveUpRaftID(level slog.Level, why string) {
	if m.store.setAside {
		why += "; its files in " + m.Disk.Dir + " will be set aside"
	}
	m.notify(level, "exact region joins as a new member, as %s", why)
	m.Ended = m.id
	m.reset()
}

// lacksAcknowledged reports whether a heartbeat commits entries that the files should have had.
func (m *member) lacksAcknowledged(in *pb.Message) bool {
	if !m.resumed || in.GetType() != pb.MsgHeartbeat {
		return false
	}
	_, last := m.lastEntry()
	return in.GetCommit() > last
}

// tickClaim is called at each tick of a claim.
func (m *member) tickClaim() {
	c, s := m.idClaim, m.store
	if m.findPeer(func(p *peer) bool { return p.group == m.group && p.Leader != 0 }) != nil {
		c.led++
	}
	successor := m.findPeer(func(p *peer) bool { return p.group != m.group && p.Leader != 0 && m.holdsWrites(p) })
	switch {
	case c.revision != 0:
		if s.durable >= c.revision {
			m.idClaim = nil
			m.requests.attempts = c.revision // the log may still bring replies to those of the predecessors
			m.leaderHeard, m.campaignAt = m.ticks, m.ticks+2+m.rand.IntN(leaderTicks)
		}
	case c.released && successor != nil:
		s.setAside = true
		m.giveUpRaftID(slog.LevelWarn, "it had left its group, and "+successor.name()+" serves another")
	case c.led > 0 && m.oldPeer() != nil:
		m.giveUpRaftID(slog.LevelInfo, "a member is of an earlier release")
	case m.claimObstacle() == "":
		c.revision = (s.revision>>generationShift + 1) << generationShift
		s.revision, s.note = c.revision, m.encodeNote()
		m.queueUpdate(raftlog.Update{Note: s.note})
	case c.led > 2*replaceTicks:
		m.giveUpRaftID(slog.LevelInfo, "the group works without it: "+m.claimObstacle())
	}
}

// claimObstacle says why the claim cannot succeed yet, "" if it can.
func (m *member) claimObstacle() string {
	why, _ := m.diagnoseClaim()
	return why
}

func (m *member) diagnoseClaim() (why, advice string) {
	accepts := func(p *peer) bool { return p.group == m.group && slices.Contains(p.Accepts, m.Addr) }
	voters, unsure := m.conf.GetVoters(), 0
	for _, id := range voters {
		if p := m.peer(id); id != m.id && !(m.reachable(p) && accepts(p)) {
			unsure++
		}
	}
	alone := slices.Equal(voters, []uint64{m.id})
	undecided := m.findPeer(func(p *peer) bool { return p.group == m.group && m.bothSupport(p, versionRaftIDs) && !accepts(p) })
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
		return fmt.Sprintf("this member has restarted, and waits for %s, where later writes may be; "+
			"if they stay off, recover the region", m.missingVoters()), cache.AdviceRecover
	case unsure >= len(voters)/2 && !m.samePlace():
		return fmt.Sprintf("this member's files were written under another name, path or address, so it waits for %s, "+
			"with which their first owner may still work; if they stay off, recover the region", m.missingVoters()), cache.AdviceRecover
	}
	return "", ""
}

// oldPeer returns a process that takes a seat for an address, and so cannot reach a resumed member.
func (m *member) oldPeer() *peer {
	return m.findPeer(func(p *peer) bool { return !m.bothSupport(p, versionRaftIDs) && !p.Leaving })
}

// shedRaftIDs is the leader's step towards a group that an old peer can join. It removes the other
// voters, after which a recovery loses nothing and gives all members new ids. due is false if there is no need.
func (m *member) shedRaftIDs() (due, stepped bool) {
	resumed := func(p *peer) bool { return p.RaftID != 0 && !p.Claiming && m.inGroup(p.id) && m.reachable(p) }
	if m.oldPeer() == nil || !slices.ContainsFunc(m.peers, resumed) {
		return false, false
	}
	if m.Witness || m.leaving || m.extended() { // with extended data the old peer stays outside anyway
		return false, false
	}
	follows := func(p *peer) bool { return m.reachable(p) && m.bothSupport(p, versionRaftIDs) }
	for _, id := range m.conf.GetVoters() {
		if id != m.id && m.keepsMajorityWithout(id, follows) {
			return true, m.proposeConfChange(pb.ConfChangeRemoveNode, id)
		}
	}
	if len(m.conf.GetVoters()) > 1 {
		return false, false
	}
	m.notify(slog.LevelInfo, "exact region forms its group again, with all data, for a member of an earlier release")
	m.recover()
	return true, true
}
