// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// An operator can tell any member that an unreachable member is permanently gone. Announcements
// carry this to the leader, which then removes the member even if fewer than minVoters remain.
//
// A process that restarts after a crash makes a similar statement about its predecessor's ID
// (Config.Ended). That lets the survivor of a group of two voters continue.

// forget marks the unreachable members with the given name as permanently gone, and returns their
// IDs.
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

// mergeForgotten adds the IDs that peers have been told to forget to m.forgotten. It drops the IDs
// of members that have been removed from the group or are reachable again.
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

// recordID passes this member's Raft ID to Config.Enter, which stores it for the next process. It
// also clears Ended (the ID of the crashed previous process) once this member has a working leader,
// because the other members no longer need to be told.
func (m *member) recordID() {
	if m.connected() {
		m.Ended = 0
	}
	if m.Enter != nil && m.applied > 0 && m.entered != m.id {
		m.entered = m.id
		m.Enter(m.id)
	}
}

// hasEnded reports whether the member id is known to be gone, either from an operator or from the
// process that replaced it.
func (m *member) hasEnded(id uint64) bool {
	if slices.Contains(m.forgotten, id) {
		return true
	}
	succeeds := func(p *peer) bool { return p.Ended == id && p.group == 0 }
	return m.forgettable(id) && m.findPeer(succeeds) != nil
}

// survivesPartner reports whether this member is one of exactly two voters, and the other voter is
// known to be gone. Every committed entry is then in this member's log, and the other voter can
// commit no more, so an automatic recovery loses nothing.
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

// mayExcludeSelf reports whether e is a membership change after which the group could have a
// majority without this member: e adds a voter, or changes this member's own role.
func (m *member) mayExcludeSelf(e *pb.Entry) bool {
	if !isConfChange(e) {
		return false
	}
	change := &pb.ConfChange{}
	must(proto.Unmarshal(e.GetData(), change))
	return change.GetType() == pb.ConfChangeAddNode || change.GetNodeId() == m.id
}
