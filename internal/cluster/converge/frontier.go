// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"sync"
	"sync/atomic"

	"lateral/cache"
)

// A Frontier tracks how far the members of one endpoint's mesh have received each other's changes.
// This is the two-level time table of Wuu and Bernstein (PODC 1984), also known as causal
// stability. All times are stamp times (cache.Stamp.Time).
//
//   - heard is, for each member, the time up to which this node has received all of the member's
//     writes.
//   - F, the frontier, is the minimum of the heard times: this node has every member's writes up to
//     F. Each node sends its F to all members.
//   - S, the stable time, is the minimum F of all members: every write up to S has reached every
//     member. Tombstones older than S can be purged.
//
// S is correct only if the set of members is complete. Four rules keep S from advancing past a
// tombstone while any node still holds the removed element:
//
//  1. A node is a member from its first link on, before anything is sent to it. Nodes known only
//     through another member are members too.
//  2. A member's F is used only if that member's set includes all members known here. S therefore
//     does not advance after a node joins until all members have added it to their sets.
//  3. An unreachable member remains a member until Lapse is called, or until its process has
//     certainly exited (it shut down cleanly, or its successor proves it). In the latter case this
//     node must first sync all regions with every other member, once no more of the dead member's
//     changes can arrive at either end. Any change that it delivered to one node has then reached
//     all.
//  4. If a member's change may have been missed, for example before its first link (Gap), its
//     reports about its own changes are ignored until the regions have been synced with it.
//
// Nodes also share S: a write that has reached a superset of this node's members is stable here too
// (Told). A node reports the stable time for its current members rather than the highest S it has
// reached, because a new member may bring an older removal.
//
// A node that knows no members has no S, because it may be about to connect to a cluster. Its
// earlier removals may then be older than the cluster's S. A member that holds such a removed
// element applies the removal anyway, and keeps the tombstone until S passes the time of its
// arrival (region.Region.Settle).
//
// The methods may be called concurrently.
type Frontier struct {
	stable atomic.Uint64
	direct atomic.Uint64 // see Direct

	mu      sync.Mutex // guards the fields below
	self    cache.NodeID
	members map[cache.NodeID]*memberState // without self
	gone    map[cache.NodeID]*formerMember
	lapsed  map[cache.NodeID]bool // see Lapse
	// logical clock that orders sync rounds against the events they must follow
	tick            uint64
	version         uint64          // incremented whenever the member set returned by Set changes
	awaitingMembers bool            // see Await
	withdrawn       bool            // see Withdraw
	cachedSnapshot  *memberSnapshot // may be outdated; use snapshot
}

// A memberState is this node's state for one current member. Its heard field is described at
// Frontier.
type memberState struct {
	Member
	linked           bool
	heard            uint64
	reportedFrontier uint64                    // the member's last accepted F
	set              map[cache.NodeID]Standing // the member's own member set, as last received; nil if none yet
	// version of our member set that the member's set is known to include, or 0
	coveredVersion uint64
	gap            uint64 // tick of a Gap that no sync round has closed yet, or 0
	// for a Departed member: by peer, the tick of the sync round still needed, or 0 once done; see
	// handedOver
	rounds map[cache.NodeID]uint64
}

// A formerMember is a member whose process has exited. It is listed in Set while any member may
// still count it, and is remembered for longer so that its ID cannot rejoin.
type formerMember struct{ listed bool }

// A Standing is the state of a member within a node's member set.
type Standing uint8

// The standings, in the order in which a member passes through them. The values are sent on the
// wire, so only append to this list.
const (
	Counting Standing = iota
	Dead              // the process has exited, but its changes may still arrive here
	Departed          // the process has exited, and no more of its changes can arrive
	// this node has also fetched its changes from the other members, so it is no longer a member
	Gone
)

// A Member is an entry in a node's set of members.
type Member struct {
	ID       cache.NodeID
	Standing Standing
	// the member receives other nodes' changes; if not, S does not wait for its F
	Receives bool
}

// MaxMembers limits the set, including former members. If there are more, S does not advance,
// and tombstones are kept for the full retention.
const MaxMembers = 4096

// NewFrontier returns the frontier of an endpoint that knows no members.
func NewFrontier(self cache.NodeID) *Frontier {
	return &Frontier{self: self, members: map[cache.NodeID]*memberState{}, gone: map[cache.NodeID]*formerMember{}, lapsed: map[cache.NodeID]bool{}, version: 1}
}

// Linked adds a member, and must be called before anything is sent on its link. It returns false if
// the process with this ID is known to have exited. The link must then be refused, because the
// other members no longer keep tombstones for it.
func (f *Frontier) Linked(id cache.NodeID, receives bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gone[id] != nil || id == f.self {
		return false
	}
	delete(f.lapsed, id)
	m := f.addMember(id)
	switch {
	case m == nil: // The member set is full, which already keeps S from advancing.
		return true
	case m.Standing != Counting:
		return false
	}
	m.linked = true
	if m.Receives != receives {
		m.Receives = receives
		f.version++
	}
	f.recompute()
	return true
}

// addMember returns the member with the given ID, adding it if necessary. It returns nil if the
// member set is full.
func (f *Frontier) addMember(id cache.NodeID) *memberState {
	m := f.members[id]
	if m == nil && len(f.members) < MaxMembers-1 {
		m = &memberState{Member: Member{ID: id, Receives: true}}
		for _, o := range f.members {
			o.reportedFrontier = 0 // The reported F did not include the new member.
		}
		f.members[id] = m
		f.version++
	}
	return m
}

// Unlinked records that the link with a member has ended, and that all changes received by it
// have been applied.
func (f *Frontier) Unlinked(id cache.NodeID) {
	f.updateMember(id, func(m *memberState) { m.linked = false; f.depart(m) })
}

// Died records that a member's process has certainly exited.
func (f *Frontier) Died(id cache.NodeID) { f.updateMember(id, f.died) }

// Restart gives this node a new ID and clears its members. It keeps S and the record of former
// members.
func (f *Frontier) Restart(self cache.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.self, f.members, f.awaitingMembers, f.withdrawn = self, map[cache.NodeID]*memberState{}, false, false
	f.version++
}

// Withdraw sets S to zero until Restart is called. It is used when this node is about to write with
// stamps older than S.
func (f *Frontier) Withdraw() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.withdrawn = true
	f.stable.Store(0)
	f.direct.Store(0)
}

// ConfirmExited records an operator's confirmation that the process with this ID has exited. Unlike Died,
// it also accepts an ID that is not yet a member.
func (f *Frontier) ConfirmExited(id cache.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id != f.self && f.gone[id] == nil {
		f.learn(Member{ID: id, Standing: Dead, Receives: true})
		f.recompute()
	}
}

// Heard records that everything a member wrote up to t has been applied here.
func (f *Frontier) Heard(id cache.NodeID, t uint64) {
	f.updateMember(id, func(m *memberState) {
		if m.gap == 0 {
			m.heard = max(m.heard, t)
		}
	})
}

// Gap records that a change of a member may have been missed. Heard has no effect until a
// round of syncs with the member is complete.
func (f *Frontier) Gap(id cache.NodeID) {
	f.updateMember(id, func(m *memberState) { f.tick++; m.gap = f.tick })
}

// SetMembersOf records the complete member set that a member has sent.
func (f *Frontier) SetMembersOf(id cache.NodeID, set []Member) {
	f.updateMember(id, func(m *memberState) { f.applyMemberSet(m, set[:min(len(set), MaxMembers)]) })
}

// RecordReport records a member's report: frontier is its F, and everywhere is its stable time for the
// member set that it last sent. The report is ignored unless that set includes all our members. The
// member's stable time then applies here too. Without adopting it, a node whose S is held back by
// an unreachable member would keep different tombstones than its peers forever.
func (f *Frontier) RecordReport(id cache.NodeID, frontier, everywhere uint64) {
	f.updateMember(id, func(m *memberState) {
		if !f.covers(m) {
			return
		}
		m.reportedFrontier = max(m.reportedFrontier, frontier)
		f.advanceStable(everywhere)
	})
}

// Round returns the number that identifies a sync round starting now. Pass it to Synced when the
// round is complete.
func (f *Frontier) Round() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tick
}

// Synced records that a sync round with a member is complete: each side has everything that the
// other had when Round was called.
func (f *Frontier) Synced(id cache.NodeID, round uint64) {
	f.updateMember(id, func(m *memberState) {
		if m.gap <= round {
			m.gap = 0
		}
		for _, d := range f.members {
			if at, due := d.rounds[id]; due && at <= round {
				d.rounds[id] = 0
			}
		}
	})
}

// NeedsSync reports whether another sync round with a member is needed after the given round.
func (f *Frontier) NeedsSync(id cache.NodeID, round uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil && m.gap > round {
		return true
	}
	for _, d := range f.snapshot().leaving {
		if d.rounds[id] > round {
			return true
		}
	}
	return false
}

// Await stops S from advancing while unmet is true. It is used while expected members have never
// connected, because they may hold elements that were removed.
func (f *Frontier) Await(unmet bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.awaitingMembers = unmet; !unmet {
		f.recompute()
	}
}

// Alone reports whether this node has no other members and expects none.
func (f *Frontier) Alone() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.members) == 0 && !f.awaitingMembers
}

// Counts reports whether id is this node, a current member or a former member.
func (f *Frontier) Counts(id cache.NodeID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members[id] != nil || f.gone[id] != nil || f.lapsed[id] || id == f.self
}

// Ended reports whether a member's process is known to have ended.
func (f *Frontier) Ended(id cache.NodeID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	m := f.members[id]
	return m != nil && m.Standing != Counting || f.gone[id] != nil
}

// DropUnreachable drops a member that has been unreachable for a long time. The member is not reported as
// exited, and becomes a member again with its next link. Otherwise each side of a partition would
// make the other discard its data. When the member returns, the caller must use a Coverage to
// reject elements that were removed in the meantime.
func (f *Frontier) DropUnreachable(id cache.NodeID) {
	f.updateMember(id, func(m *memberState) {
		switch {
		case m.linked:
		case m.Standing != Counting:
			f.release(m)
		default:
			delete(f.members, id)
			f.lapsed[id] = true
			f.version++
		}
	})
}

// updateMember calls do for the member with the given ID, if there is one, and then recomputes the
// derived state.
func (f *Frontier) updateMember(id cache.NodeID, do func(m *memberState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil {
		do(m)
		f.recompute()
	}
}
