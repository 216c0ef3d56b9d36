// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
)

// A MemberList holds the records of the other members, whether or not they are linked.
type MemberList struct {
	c  *Config
	id atomic.Uint64 // this endpoint's current ID
	m  *Mesh

	mu    sync.Mutex // guards peers; taken after Mesh.mu and before Member.mu
	peers map[cache.NodeID]*Member
}

func (r *MemberList) self() cache.NodeID { return cache.NodeID(r.id.Load()) }

// Find returns the record of an id, or nil.
func (r *MemberList) Find(id cache.NodeID) *Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.peers[id]
}

// ensure returns the record for an ID, creating it if needed.
func (r *MemberList) ensure(id cache.NodeID) *Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.peers[id]
	if p == nil {
		p = &Member{m: r.m, id: id, adopting: make(chan struct{}, 1), changed: make(chan struct{})}
		for _, create := range r.m.memberStates {
			p.states = append(p.states, create(p))
		}
		r.peers[id] = p
	}
	p.touched = time.Now()
	return p
}

// keep puts back a record that may have been dropped since ensure returned it.
func (r *MemberList) keep(p *Member) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.peers[p.id], p.touched = p, time.Now()
}

// dropUnused deletes a record that has not been used within keepForgotten, and reports whether it
// did.
func (r *MemberList) dropUnused(p *Member) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	unused := time.Since(p.touched) > keepForgotten
	if unused {
		delete(r.peers, p.id)
	}
	return unused
}

func (r *MemberList) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.peers)
}

// All returns all records.
func (r *MemberList) All() []*Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.peers))
}

// Linked returns the members with a link.
func (r *MemberList) Linked() []*Member {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]*Member, 0, len(r.peers))
	for _, p := range r.peers {
		if p.Link() != nil {
			out = append(out, p)
		}
	}
	return out
}

// Links returns the links that are up.
func (r *MemberList) Links() []*Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := make([]*Link, 0, len(r.peers))
	for _, p := range r.peers {
		if l := p.Link(); l != nil {
			out = append(out, l)
		}
	}
	return out
}

// HasLink reports whether there is a link with a member.
func (r *MemberList) HasLink(id cache.NodeID) bool {
	p := r.Find(id)
	return p != nil && p.Link() != nil
}

// metName returns the name of a member that this node has been linked with, otherwise "".
func (r *MemberList) metName(id cache.NodeID) string {
	p := r.Find(id)
	if p == nil {
		return ""
	}
	return p.knownName()
}

// NameOf returns the name of a member, or its id if the name is unknown.
func (r *MemberList) NameOf(id cache.NodeID) string {
	return cmp.Or(r.metName(id), "peer "+id.String())
}

// WriterName returns host/service for the node ID in a stamp, or "" if the node is unknown.
func (r *MemberList) WriterName(node cache.NodeID) string {
	if node == r.c.Node {
		return r.c.Host + "/" + r.c.Service
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.peers {
		p.mu.Lock()
		k := p.lastHello
		p.mu.Unlock()
		if cache.NodeID(k.Node) == node && node != 0 {
			return k.Host + "/" + k.Service
		}
	}
	return ""
}

// ReplicaLinks returns the links to the peers that replicate a region, smallest ID first. It also
// returns the total number of replicas. The total includes this node, and any unlinked member that
// discovery reports, unless that member is known not to replicate the region.
func (r *MemberList) ReplicaLinks(region string) (links []*Link, of int) {
	known := map[cache.NodeID]bool{r.self(): true}
	r.mu.Lock()
	for id, p := range r.peers {
		p.mu.Lock()
		l, holds, told := p.active, p.shares[region].Replicated(), p.shares != nil
		p.mu.Unlock()
		if l != nil && l.peerHello.Receive && holds {
			links = append(links, l)
		}
		known[id] = l != nil || (told && !holds)
	}
	r.mu.Unlock()
	of = 1 + len(links)
	for _, p := range r.c.Directory.Peers() {
		if p.ID != 0 && !known[p.ID] && p.Receive {
			of++
		}
	}
	slices.SortFunc(links, func(a, b *Link) int { return cmp.Compare(a.peer.id, b.peer.id) })
	return links, of
}

// Replicas counts the linked peers that replicate a region, and so can acknowledge its writes.
func (r *MemberList) Replicas(region string) (n int) {
	for _, p := range r.Linked() {
		p.mu.Lock()
		if p.active != nil && p.active.peerHello.Receive && p.shares[region].Replicated() {
			n++
		}
		p.mu.Unlock()
	}
	return n
}

// HasNoLinks reports whether this node has no links.
func (r *MemberList) HasNoLinks() bool { return len(r.Linked()) == 0 }

// AllPeersLeft reports whether every peer that this node was ever linked with has left, either by saying
// goodbye or by staying silent until the directory dropped it. After Run has returned, it reports
// whether this node was the last to leave.
func (r *MemberList) AllPeersLeft() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.peers {
		p.mu.Lock()
		left := p.left || p.lastHello.ID == 0
		p.mu.Unlock()
		if p.Link() != nil || !left {
			return false
		}
	}
	return true
}
