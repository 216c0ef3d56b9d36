// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"sync"
	"sync/atomic"

	"lateral/cache"
)

// A Frontier is what one endpoint knows of how far the members of its mesh have received each
// other's changes: the two-level time table of Wuu and Bernstein (PODC 1984), today called
// causal stability. Times are those of stamps (cache.Stamp.Time).
//
//   - heard: for each member, the time up to which this node has everything that the
//     member wrote.
//   - F, the minimum of these, is sent to all members: this node has everything that any
//     member wrote up to then.
//   - S, the stable time, is the minimum F of all members: everything up to S is
//     replicated to all members. Tombstones from before S can be purged.
//
// So it is essential to know the members. Four rules keep S behind any node that still holds
// an element which a tombstone removed:
//
//  1. A node counts as a member from its first link on, before anything is sent to it;
//     also if it is only known from another member.
//  2. The F of a member counts only if the member's set of members includes all that this
//     node counts. That is how a joiner is acknowledged: S does not advance until all
//     members have added it to their sets.
//  3. An unreachable member continues to count until Lapse. It stops to count when its
//     process has certainly ended (it has shut down cleanly, or its successor proves it)
//     and this node, after nothing more of it could arrive at either end, has compared all
//     regions with every other member: all then have what any has of it.
//  4. If a change of a member may have been missed, as before its first link (Gap), what it
//     reports about its own changes counts only after regions were compared with it.
//
// S is shared: what is replicated to all of a superset of members is so for this node, too
// (Told). A node reports the value for its current members rather than its highest S: a joiner
// may have removed something older.
//
// A node that knows no members has no S: it may be a part of a cluster that it is about to
// meet. By then, what it has removed before may be older than the cluster's S. A member that
// holds an element which it removed applies the removal all the same, and keeps the tombstone
// until S has passed the time at which it arrived (region.Region.Settle).
//
// The methods may be called concurrently.
type Frontier struct {
	stable atomic.Uint64
	direct atomic.Uint64 // see Direct

	mu              sync.Mutex // guards the fields below
	self            cache.NodeID
	members         map[cache.NodeID]*memberState // without self
	gone            map[cache.NodeID]*formerMember
	lapsed          map[cache.NodeID]bool // see Lapse
	tick            uint64                // orders the rounds of syncs and the events that they must follow
	version         uint64                // of what Set returns
	awaitingMembers bool                  // see Await
	withdrawn       bool                  // see Withdraw
	cachedSnapshot  *memberSnapshot       // of some version
}

// A memberState is a node that counts.
type memberState struct {
	Member
	linked           bool
	heard            uint64
	reportedFrontier uint64                    // its last F that counted
	set              map[cache.NodeID]Standing // its set of members, as last received; nil: none yet
	coveredVersion   uint64                    // the version of our set that its set is known to include; 0 is none
	gap              uint64                    // tick of a gap that no round has closed; 0 is none
	rounds           map[cache.NodeID]uint64   // of a departed one: the rounds that it waits for, see settle
}

// formerMember is a former member. It is listed in Set while any member may count it, and
// remembered for longer, as it must not come back.
type formerMember struct{ listed bool }

// A Standing is the state of a member in the set of another.
type Standing uint8

// The standings, in the order in which a member goes through them. Wire numbers: only append
// to this list.
const (
	Counting Standing = iota
	Dead              // its process has ended, but its changes may still arrive here
	Departed          // the same, and they cannot arrive any more
	Gone              // the same, and this node has what others had of it: it no longer counts
)

// A Member is an entry in a node's set of members.
type Member struct {
	ID       cache.NodeID
	Standing Standing
	Receives bool // it receives the changes of others; otherwise S does not wait for it
}

// MaxMembers limits the set, including former members. If there are more, S does not advance,
// and tombstones are kept for the full retention.
const MaxMembers = 4096

// NewFrontier returns the frontier of an endpoint that knows no members.
func NewFrontier(self cache.NodeID) *Frontier {
	return &Frontier{self: self, members: map[cache.NodeID]*memberState{}, gone: map[cache.NodeID]*formerMember{}, lapsed: map[cache.NodeID]bool{}, version: 1}
}

// Linked adds a member. It must be called before anything is sent on the link. It returns
// false if the id is known to have ended: it must not be linked, since the other members no
// longer wait for what it lacks.
func (f *Frontier) Linked(id cache.NodeID, receives bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gone[id] != nil || id == f.self {
		return false
	}
	delete(f.lapsed, id)
	m := f.addMember(id)
	switch {
	case m == nil: // S does not advance while there are so many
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

// addMember returns the member with that id, adding it if necessary; nil if there are too many.
func (f *Frontier) addMember(id cache.NodeID) *memberState {
	m := f.members[id]
	if m == nil && len(f.members) < MaxMembers-1 {
		m = &memberState{Member: Member{ID: id, Receives: true}}
		for _, o := range f.members {
			o.reportedFrontier = 0 // that was computed without the new one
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

// Died records that a member's process has certainly ended.
func (f *Frontier) Died(id cache.NodeID) { f.updateMember(id, f.died) }

// Restart resets the frontier to that of a new id which has met no member yet. S stays, and
// members that have ended remain so.
func (f *Frontier) Restart(self cache.NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.self, f.members, f.awaitingMembers, f.withdrawn = self, map[cache.NodeID]*memberState{}, false, false
	f.version++
}

// Withdraw sets S to zero until Restart, for a node that will write at times which S has passed.
func (f *Frontier) Withdraw() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.withdrawn = true
	f.stable.Store(0)
	f.direct.Store(0)
}

// Vouched is Died for any id, member or not, of which an operator has declared that the
// process has ended.
func (f *Frontier) Vouched(id cache.NodeID) {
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

// Reckons stores the complete set of members that a member has sent.
func (f *Frontier) Reckons(id cache.NodeID, set []Member) {
	f.updateMember(id, func(m *memberState) { f.applyMemberSet(m, set[:min(len(set), MaxMembers)]) })
}

// Told stores a member's F, which was computed over the set that it last sent, and the time up
// to which everything is replicated to all members of that set. If the set includes ours, that
// is so for our members, too: otherwise nodes whose S does not advance, because a member is
// unreachable, would keep different tombstones for ever.
func (f *Frontier) Told(id cache.NodeID, frontier, everywhere uint64) {
	f.updateMember(id, func(m *memberState) {
		if !f.covers(m) {
			return
		}
		m.reportedFrontier = max(m.reportedFrontier, frontier)
		f.advanceStable(everywhere)
	})
}

// Round begins a round of syncs with a member, and returns its number.
func (f *Frontier) Round() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tick
}

// Synced records that a round is complete: all that the member had when Round was called is
// here, and vice versa.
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

// Wants reports whether a further round of syncs with a member is needed, after the one with
// that number.
func (f *Frontier) Wants(id cache.NodeID, round uint64) bool {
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

// Await stops S from advancing, or lets it advance again. It is for members that are expected
// and were never met: they may hold elements that were removed.
func (f *Frontier) Await(unmet bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.awaitingMembers = unmet; !unmet {
		f.recompute()
	}
}

// Alone reports whether no other member counts, and none is expected.
func (f *Frontier) Alone() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.members) == 0 && !f.awaitingMembers
}

// Counts reports whether a member counts, or did.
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

// Lapse stops counting a member that has long been unreachable. It is not reported as ended, and
// counts again from its next link: each side of a partition would else have the other drop its data.
// The caller must then keep out what has been removed meanwhile (Coverage).
func (f *Frontier) Lapse(id cache.NodeID) {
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

// updateMember updates a member, if the id is one, and then the derived values.
func (f *Frontier) updateMember(id cache.NodeID, do func(m *memberState)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.members[id]; m != nil {
		do(m)
		f.recompute()
	}
}
