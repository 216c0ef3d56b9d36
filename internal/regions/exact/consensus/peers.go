// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// A announcement is what a member tells all linked peers, regularly and when its standing changes.
type announcement struct {
	memberFlags
	Version     int               `json:"version,omitempty"` // see version.go
	Needs       int               `json:"needs,omitempty"`
	Tick        int               `json:"tick"` // orders the beacons of a process
	Host        string            `json:"host"`
	Service     string            `json:"service"`
	Founders    int               `json:"founders"`
	Witness     bool              `json:"witness,omitempty"`
	Obstacle    string            `json:"obstacle,omitempty"` // to founding a group
	Replaces    []uint64          `json:"replaces,omitempty"` // groups that recoveries have ended
	Applied     uint64            `json:"applied"`
	AppliedTerm uint64            `json:"applied_term"`
	FirstIndex  uint64            `json:"first_index"`
	LastTerm    uint64            `json:"last_term"`
	LastIndex   uint64            `json:"last_index"`
	Lags        map[uint64]uint64 `json:"lags,omitempty"`     // from the leader
	Received    uint64            `json:"received,omitempty"` // parts of snapshots
	RaftID      uint64            `json:"seat,omitempty"`     // its id, if that is a predecessor's; see seats.go
	Revision    uint64            `json:"revision,omitempty"` // of its files
	Ended       uint64            `json:"ended,omitempty"`    // a predecessor's id that nothing resumes
	memberLists
}

// memberLists are part of a beacon; a change of them is announced at once.
type memberLists struct {
	Hears     []Addr   `json:"hears,omitempty"`     // see relay.go
	Forgotten []uint64 `json:"forgotten,omitempty"` // see forget.go
	Spare     []uint64 `json:"spare,omitempty"`     // from the leader: learners whose votes are not wanted
	Released  []uint64 `json:"released,omitempty"`  // from the leader: processes that may end
	Accepts   []Addr   `json:"accepts,omitempty"`   // see seats.go
	Refuses   []Addr   `json:"refuses,omitempty"`
}

func (r *memberLists) equal(o *memberLists) bool {
	if !slices.Equal(r.Accepts, o.Accepts) || !slices.Equal(r.Refuses, o.Refuses) {
		return false
	}
	return slices.Equal(r.Hears, o.Hears) && slices.Equal(r.Forgotten, o.Forgotten) && slices.Equal(r.Spare, o.Spare) && slices.Equal(r.Released, o.Released)
}

type memberFlags struct {
	// View is the hash of the ids with which the member is ready to found a group, or 0.
	View      uint64 `json:"view,omitempty"`
	Leader    uint64 `json:"leader,omitempty"`
	Links     int    `json:"links"`
	HasData   bool   `json:"has_data,omitempty"`
	Preferred bool   `json:"preferred,omitempty"`
	Leaving   bool   `json:"leaving,omitempty"`
	Current   bool   `json:"current,omitempty"`  // see readiness.go
	Ready     bool   `json:"ready,omitempty"`    // it is current, and votes unless no vote was wanted
	Written   bool   `json:"written,omitempty"`  // its log has had a batch with effects
	Electing  bool   `json:"electing,omitempty"` // it reaches a majority and has no leader
	Failed    bool   `json:"failed,omitempty"`   // see failure
	Claiming  bool   `json:"claiming,omitempty"` // see seats.go
	Durable   bool   `json:"durable,omitempty"`  // it has a disk
	Disk      string `json:"disk,omitempty"`     // what is wrong with that
	DiskFails bool   `json:"disk_fails,omitempty"`
}

// A peer is a process as its last beacon describes it. A member is among its own peers.
type peer struct {
	*announcement
	process   uint64 // the id from which its messages come
	id, group uint64 // id is its seat, or none of Raft's while it is not accepted
	direct    bool   // a beacon has come without a relay

	// Ticks.
	met, heard, heardDirectly int
	answered                  int // a heartbeat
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
	b := &announcement{memberFlags: now, memberLists: lists, Version: m.version, Needs: m.needs, Tick: m.ticks, Host: m.Host, Service: m.Service,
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
	m.handleAnnouncement(m.process(), m.group, b)
	msg := &message{kind: kindAnnouncement, from: m.process(), group: m.group, announcement: b}
	for _, to := range m.linked {
		m.send(to, msg)
	}
	for _, way := range m.detours {
		m.sendThrough(way.via, way.to, msg)
	}
	m.peers = slices.DeleteFunc(m.peers, func(p *peer) bool { return m.ticks-p.heard > dropTicks && !m.inGroup(p.id) })
}

// lags returns how many committed entries the members lack, for those that lack any.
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

// peerAt returns nil for a process that is unknown.
func (m *member) peerAt(a Addr) *peer {
	if i, ok := m.search(a); ok {
		return m.peers[i]
	}
	return nil
}

// peer returns nil for an id that is unknown or that its process has given up.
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

// findPeer returns the first reachable other peer that matches, or nil.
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
