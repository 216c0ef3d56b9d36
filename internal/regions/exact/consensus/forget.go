// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// An operator can confirm at any member that an unreachable one has ended for good. Beacons carry
// that to the leader, which then removes it even if fewer than minVoters remain. The process that
// follows a crashed one confirms the end of that one's id, which lets the other of two voters go on.

// forget marks the unreachable members that have a name, and returns their ids.
func (m *member) forget(name string) (ids []uint64) {
	for _, id := range slices.Concat(m.conf.GetVoters(), m.conf.GetLearners()) {
		if m.nameOf(id) == name && m.forgettable(id) {
			ids = append(ids, id)
		}
	}
	m.forgotten = append(slices.Clip(m.forgotten), ids...)
	return ids
}

func (m *member) forgettable(id uint64) bool {
	return id != m.id && m.inGroup(id) && !m.reachable(m.peer(id))
}

// mergeForgotten adopts what peers were told, and drops members that are removed or back.
func (m *member) mergeForgotten() {
	all := slices.Clone(m.forgotten)
	for _, p := range m.peers {
		if p.group == m.group && p.id != m.id && m.reachable(p) {
			all = append(all, p.Forgotten...)
		}
	}
	slices.Sort(all)
	m.forgotten = slices.DeleteFunc(slices.Compact(all), func(id uint64) bool { return !m.forgettable(id) })
}

// recordID has the id stored for the next process. Once its group works, the end of the predecessor
// is of no more use.
func (m *member) recordID() {
	if m.connected() {
		m.Ended = 0
	}
	if m.Enter != nil && m.applied > 0 && m.entered != m.id {
		m.entered = m.id
		m.Enter(m.id)
	}
}

// hasEnded reports whether an operator or the next process of a member has said that it has.
func (m *member) hasEnded(id uint64) bool {
	if slices.Contains(m.forgotten, id) {
		return true
	}
	succeeds := func(p *peer) bool { return p.Ended == id && p.group == 0 }
	return m.forgettable(id) && m.findPeer(succeeds) != nil
}

// survivesPartner reports whether this member is one of two voters and the other has ended. Every
// committed entry is then in its log, and the other can commit none, so a recovery loses nothing.
func (m *member) survivesPartner() bool {
	voters := m.conf.GetVoters()
	if !m.votes(m.id) || !slices.ContainsFunc(voters, m.hasEnded) {
		return false
	}
	if len(voters) != 2 {
		return false
	}
	if slices.ContainsFunc(m.unapplied(), m.mayExcludeSelf) {
		return false
	}
	holdsOtherData := func(p *peer) bool {
		return p.HasData && p.group != 0 && p.group != m.group && !slices.Contains(m.replaces, p.group)
	}
	_, err := m.recoverable()
	return err == nil && m.rivalPeer() == nil && m.findPeer(holdsOtherData) == nil
}

// mayExcludeSelf reports whether an entry, if it was committed, allows a majority without this member.
func (m *member) mayExcludeSelf(e *pb.Entry) bool {
	if !isConfChange(e) {
		return false
	}
	change := &pb.ConfChange{}
	must(proto.Unmarshal(e.GetData(), change))
	return change.GetType() == pb.ConfChangeAddNode || change.GetNodeId() == m.id
}
