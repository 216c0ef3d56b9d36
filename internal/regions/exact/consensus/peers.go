// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// protocolVersion is a constant of the wire format, which every announcement must carry.
const protocolVersion = 1

// An announcement describes a member's state. A member sends one to all linked peers at regular
// intervals, and whenever its memberFlags or memberLists change.
type announcement struct {
	memberFlags
	Version     int               `json:"version,omitempty"` // always protocolVersion
	Tick        int               `json:"tick"`              // orders the announcements of a process
	Host        string            `json:"host"`
	Service     string            `json:"service"`
	Founders    int               `json:"founders"`
	Witness     bool              `json:"witness,omitempty"`
	Obstacle    string            `json:"obstacle,omitempty"` // why the sender cannot found a group
	Replaces    []uint64          `json:"replaces,omitempty"` // groups that recoveries have superseded
	Applied     uint64            `json:"applied"`
	AppliedTerm uint64            `json:"applied_term"`
	FirstIndex  uint64            `json:"first_index"`
	LastTerm    uint64            `json:"last_term"`
	LastIndex   uint64            `json:"last_index"`
	Lags        map[uint64]uint64 `json:"lags,omitempty"`     // by member, how many entries it is behind; set by the leader
	Received    uint64            `json:"received,omitempty"` // number of snapshot parts received
	// the sender's Raft ID, if inherited from an earlier process; see raft_ids.go
	RaftID   uint64 `json:"seat,omitempty"`
	Revision uint64 `json:"revision,omitempty"` // revision of the sender's files
	Ended    uint64 `json:"ended,omitempty"`    // Raft ID of a predecessor that has exited and will not be resumed
	memberLists
}

// memberLists holds the lists in an announcement. A change to any of them is announced at the next
// tick.
type memberLists struct {
	Hears     []Addr   `json:"hears,omitempty"`     // processes that the sender hears directly; see relay.go
	Forgotten []uint64 `json:"forgotten,omitempty"` // members that an operator has declared permanently gone
	Spare     []uint64 `json:"spare,omitempty"`     // set by the leader: learners that are not needed as voters
	Released  []uint64 `json:"released,omitempty"`  // set by the leader: leaving processes that may exit
	Accepts   []Addr   `json:"accepts,omitempty"`   // restarted processes whose ID claim the sender accepts; see raft_ids.go
	Refuses   []Addr   `json:"refuses,omitempty"`
}

func (r *memberLists) equal(o *memberLists) bool {
	if !slices.Equal(r.Accepts, o.Accepts) || !slices.Equal(r.Refuses, o.Refuses) {
		return false
	}
	return slices.Equal(r.Hears, o.Hears) && slices.Equal(r.Forgotten, o.Forgotten) && slices.Equal(r.Spare, o.Spare) && slices.Equal(r.Released, o.Released)
}

// memberFlags holds the comparable fields of an announcement. A change to any of them is announced
// at the next tick.
type memberFlags struct {
	// View is the hash of the IDs with which the member is ready to found a group, or 0.
	View      uint64 `json:"view,omitempty"`
	Leader    uint64 `json:"leader,omitempty"`
	Links     int    `json:"links"`
	HasData   bool   `json:"has_data,omitempty"`
	Preferred bool   `json:"preferred,omitempty"`
	Leaving   bool   `json:"leaving,omitempty"`
	Current   bool   `json:"current,omitempty"`  // the member is in sync with the leader; see readiness.go
	Ready     bool   `json:"ready,omitempty"`    // the member is in sync, and is a voter unless it was not needed as one
	Written   bool   `json:"written,omitempty"`  // the member's log has contained a batch that changed the state
	Electing  bool   `json:"electing,omitempty"` // the member reaches a majority but has no leader
	Failed    bool   `json:"failed,omitempty"`   // the member could not apply an entry or snapshot
	Claiming  bool   `json:"claiming,omitempty"` // the member is reclaiming its Raft ID; see raft_ids.go
	Durable   bool   `json:"durable,omitempty"`  // the member has a disk
	Disk      string `json:"disk,omitempty"`     // description of the disk's problem, if any
	DiskFails bool   `json:"disk_fails,omitempty"`
}

// A peer is a process as described by its latest announcement. A member's list of peers includes
// the member itself.
type peer struct {
	*announcement
	process uint64 // the sender ID in the process's messages
	// id is the process's Raft ID, or a placeholder while this member has not accepted the process
	// as its holder. group is the ID of the process's group, or 0.
	id, group uint64
	direct    bool // an announcement has arrived without a relay

	// The remaining fields are tick numbers. met is when the peer's first announcement arrived,
	// heard when the latest did, and heardDirectly when the latest did without a relay.
	met, heard, heardDirectly int
	answered                  int // when the peer last answered a heartbeat
	leavingSince, behindSince int
}

func (p *peer) name() string { return p.Host + "/" + p.Service }

func (p *peer) addr() Addr { return addrOf(p.process) }

func (m *member) currentFlags() memberFlags {
	now := memberFlags{Leader: m.executor(), Links: len(m.linked), HasData: m.hasData && !m.Witness, Preferred: m.preferred, Leaving: m.leaving,
		Current: m.current, Ready: m.current && m.admitted, Written: m.written, Electing: m.electing(), Failed: m.failure != nil}
	if m.store != nil {
		now.Durable, now.Claiming = true, m.idClaim != nil
		now.Disk, now.DiskFails = m.diskProblem(), m.store.err != nil
	}
	if m.ticks-m.foundingHashSince >= settleTicks {
		now.View = m.foundingHash
	}
	return now
}

func (m *member) electing() bool {
	if m.leader != 0 || m.raft == nil {
		return false
	}
	up, _ := m.reachableVoters()
	return up > len(m.conf.GetVoters())/2
}

// announce sends an announcement to all peers, if one is due or this member's state has changed.
func (m *member) announce() {
	now, lists := m.currentFlags(), memberLists{Hears: m.relayable(), Forgotten: m.forgotten}
	lists.Accepts, lists.Refuses = m.claimVerdicts()
	if m.leads() {
		lists.Spare, lists.Released = m.spareLearners(), m.releasedPeers()
	}
	unchanged := now == m.announced.memberFlags && lists.equal(&m.announced.memberLists)
	if unchanged && m.ticks-m.announced.Tick < announcementTicks && m.peer(m.id) != nil {
		return
	}
	b := &announcement{memberFlags: now, memberLists: lists, Version: protocolVersion, Tick: m.ticks, Host: m.Host, Service: m.Service,
		Founders: m.Founders, Witness: m.Witness, Replaces: m.replaces,
		Applied: m.applied, AppliedTerm: m.appliedTerm, FirstIndex: m.firstIndex(), Received: m.received, Ended: m.Ended}
	if m.store != nil {
		b.Revision = m.store.durable
	}
	if m.id != m.process() {
		b.RaftID = m.id
	}
	if b.LastTerm, b.LastIndex = m.lastEntry(); m.leads() {
		b.Lags = m.lags()
	}
	if m.raft == nil {
		b.Obstacle, _ = m.foundingObstacle(m.candidates())
	}
	m.announced = *b
	// The member is its own peer, so it also handles its own announcement.
	m.handleAnnouncement(m.process(), m.group, b)
	msg := &message{kind: kindAnnouncement, from: m.process(), group: m.group, announcement: b}
	for _, to := range m.linked {
		m.send(to, msg)
	}
	for _, way := range m.detours {
		m.sendThrough(way.via, way.to, msg)
	}
	// Drop peers that have long been silent and are not in the group.
	m.peers = slices.DeleteFunc(m.peers, func(p *peer) bool { return m.ticks-p.heard > dropTicks && !m.inGroup(p.id) })
}

// lags returns how many committed entries each member is missing. Members that miss none are
// omitted.
func (m *member) lags() (lags map[uint64]uint64) {
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.Match < m.applied {
			if lags == nil {
				lags = map[uint64]uint64{}
			}
			lags[id] = m.applied - p.Match
		}
	})
	return lags
}

// handleAnnouncement records the announcement b from a process, unless a newer announcement has
// already arrived.
func (m *member) handleAnnouncement(process, group uint64, b *announcement) {
	i, known := m.search(addrOf(process))
	if !known {
		m.peers = slices.Insert(m.peers, i, &peer{announcement: &announcement{Tick: math.MinInt}, process: process, met: m.ticks, behindSince: m.ticks})
	}
	if p := m.peers[i]; p.Tick < b.Tick {
		if b.Leaving && !p.Leaving {
			p.leavingSince = m.ticks
		}
		if p.Current && !b.Current {
			p.behindSince = m.ticks
		}
		p.announcement, p.process, p.group, p.heard = b, process, group, m.ticks
		m.assignRaftID(p)
	}
	// If the sender is in this member's group, learn from it which earlier groups have been
	// superseded. If a recovery has superseded this member's group, discard the data and start
	// over.
	switch {
	case m.raft == nil:
	case group == m.group && len(m.replaces) == 0:
		m.replaces = b.Replaces
	case slices.Contains(b.Replaces, m.group):
		m.reset()
	}
}

func (m *member) search(a Addr) (int, bool) {
	return slices.BinarySearchFunc(m.peers, a, func(p *peer, a Addr) int { return cmp.Compare(p.addr(), a) })
}

// peerAt returns the peer with address a, or nil if it is unknown.
func (m *member) peerAt(a Addr) *peer {
	if i, ok := m.search(a); ok {
		return m.peers[i]
	}
	return nil
}

// peer returns the peer that holds the Raft ID id. It returns nil if the ID is unknown, or if its
// process has discarded it.
func (m *member) peer(id uint64) *peer {
	if i, ok := m.search(addrOf(id)); ok && m.peers[i].id == id {
		return m.peers[i]
	}
	for _, p := range m.peers {
		if p.id == id {
			return p
		}
	}
	return nil
}

func (m *member) heardWithin(p *peer, ticks int) bool { return p != nil && m.ticks-p.heard <= ticks }

func (m *member) reachable(p *peer) bool {
	return m.heardWithin(p, reachTicks) && (p.id == m.id || m.hasRoute(p.addr()))
}

// findPeer returns the first reachable peer, other than this member, that satisfies matches. It
// returns nil if there is none.
func (m *member) findPeer(matches func(*peer) bool) *peer {
	for _, p := range m.peers {
		if matches(p) && m.reachable(p) && p.id != m.id {
			return p
		}
	}
	return nil
}

func (m *member) votes(id uint64) bool { return slices.Contains(m.conf.GetVoters(), id) }

func (m *member) inGroup(id uint64) bool {
	return m.votes(id) || slices.Contains(m.conf.GetLearners(), id)
}
