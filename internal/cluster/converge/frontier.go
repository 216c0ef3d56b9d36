// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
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
//  3. An unreachable member remains a member until DropUnreachable is called, or until its process
//     has certainly exited (it shut down cleanly, or its successor proves it). In the latter case
//     this node must first sync all regions with every other member, once no more of the dead
//     member's changes can arrive at either end. Any change that it delivered to one node has then
//     reached all.
//  4. If a member's change may have been missed, for example before its first link (Gap), its
//     reports about its own changes are ignored until the regions have been synced with it.
//
// Nodes also share S: a write that has reached a superset of this node's members is stable here too
// (RecordReport). A node reports the stable time for its current members rather than the highest S
// it has reached, because a new member may bring an older removal.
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
	lapsed  map[cache.NodeID]bool // members dropped by DropUnreachable, which may come back
	// logical clock that orders sync rounds against the events they must follow
	tick            uint64
	version         uint64          // incremented whenever the member set returned by Set changes
	awaitingMembers bool            // an expected member has never connected; see Await
	withdrawn       bool            // the stable time is held at zero; see Withdraw
	cachedSnapshot  *memberSnapshot // may be outdated; use snapshot
}

// A memberState is this node's state for one current member. Its heard field is described at
// Frontier.
type memberState struct {
	Member
	linked bool
	heard  uint64
	// the time up to which the member has reported having all members' writes
	reportedFrontier uint64
	set              map[cache.NodeID]Standing // the member's own member set, as last received; nil if none yet
	// version of our member set that the member's set is known to include, or 0
	coveredVersion uint64
	// the tick at which changes of the member were missed; 0 once a sync round has recovered them
	gap uint64
	// rounds is used once this member is Departed. For each other member, it holds the tick after
	// which a sync round must start to fetch this member's last changes, or 0 once that round is
	// done; see handedOver.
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
	// Gone means that this node has also fetched the exited process's changes from the other
	// members, so it is no longer a member.
	Gone
)

// A Member is an entry in a node's set of members.
type Member struct {
	ID       cache.NodeID
	Standing Standing
	// Receives is set if the member receives other nodes' changes. If it does not, tombstones are
	// purged without waiting for it.
	Receives bool
}

// MaxMembers limits the member set, including former members. While the set is full, this node
// cannot know that all members have a removal, so tombstones are kept for the full retention
// period.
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
	// The member set is full. The link is safe anyway, because the stable time does not advance
	// while the set is full.
	case m == nil:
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
			// Discard each member's reported progress, which did not account for the new member's
			// writes.
			o.reportedFrontier = 0
		}
		f.members[id] = m
		f.version++
	}
	return m
}

// Unlinked records that the link with a member has closed, and that all changes that arrived on the
// link have been applied.
func (f *Frontier) Unlinked(id cache.NodeID) {
	f.updateMember(id, func(m *memberState) { m.linked = false; f.depart(m) })
}

// Died records that a member's process has certainly exited.
func (f *Frontier) Died(id cache.NodeID) { f.updateMember(id, f.died) }

// Restart gives this node a new ID and clears its members. It keeps the stable time and the record
// of former members.
func (f *Frontier) Restart(self cache.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.self, f.members, f.awaitingMembers, f.withdrawn = self, map[cache.NodeID]*memberState{}, false, false
	f.version++
}

// Withdraw resets the stable time (up to which all members have every write) to zero until Restart
// is called. It is used when this node's clock was set back, so that new writes would be older than
// the stable time.
func (f *Frontier) Withdraw() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.withdrawn = true
	f.stable.Store(0)
	f.direct.Store(0)
}

// ConfirmExited records that the process with this ID is to be treated as exited, for example on an
// operator's word. Unlike Died, it also accepts an ID that is not a member.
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

// Gap records that some changes of a member may have been missed. Calls of Heard for that member
// are ignored until a sync round with it is complete.
func (f *Frontier) Gap(id cache.NodeID) {
	f.updateMember(id, func(m *memberState) { f.tick++; m.gap = f.tick })
}

// SetMembersOf records the complete member set that a member has sent.
func (f *Frontier) SetMembersOf(id cache.NodeID, set []Member) {
	f.updateMember(id, func(m *memberState) { f.applyMemberSet(m, set[:min(len(set), MaxMembers)]) })
}

// RecordReport records a member's progress report. The member has all members' writes up to the
// time frontier. All members in the set that it last sent have them up to the time everywhere.
//
// The report is ignored unless that set includes all of this node's members. An accepted report
// also raises this node's stable time to everywhere. Without that, a node that cannot reach some
// member would keep tombstones that its peers have long purged.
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

// Await keeps the stable time from advancing, and so tombstones from being purged, while unmet is
// true. It is used while expected members have never connected, because they may hold elements that
// were removed.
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

// Counts reports whether id is this node, a current member or a former member, including one
// dropped by DropUnreachable.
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

// DropUnreachable drops a member that has been unreachable for a long time. The member becomes a
// member again with its next link. It is not reported as exited, because each side of a partition
// would then make the other discard its data.
//
// When the member returns, the caller must use a Coverage to reject elements that were removed in
// the meantime.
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
