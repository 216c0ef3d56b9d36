// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// What the election of c582e3b knows of this member and of the others.

// election is a part of Order, whose mu guards all but the atomic fields.
type election struct {
	stable      atomic.Uint64 // see Stable
	lacking     atomic.Pointer[string]
	wanting     int       // callers and calls that wait until this member acts
	servedClaim uint64    // that of this member's last term; 0 before the first
	merged      time.Time // when it last linked with a member that had been apart
	deferring   time.Time // since when it leaves an unclaimed role to another; zero if it does not
	claimed     time.Time // when this member last claimed the role
	logged      lastPrimary
}

// compatMember is a part of member.
type compatMember struct {
	counted  Progress // as the last quorum saw it; see checkCommitted
	led      bool     // it has been a claimant, and no later primary has acted yet
	recovery recovery
	upgraded bool // a later process of its name has views
}

// compatPeer is a part of Peer.
type compatPeer interface {
	Progress() Progress
	// Compare starts a comparison of all regions. done reports whether that is complete.
	Compare() (done func() bool)
	// Relay sends the peer's log, from a change on, over the link with another member.
	Relay(to Link, from uint64)
	// Release ends the holding back of synced elements that the peer has written: with all, of every
	// one and for good, and otherwise of those that have waited for too long.
	Release(all bool)
}

// A Position says how much a member has of the log of a primary that it has given up, or that has resigned.
type Position struct {
	Primary cache.NodeID `json:"primary"`
	Read    uint64       `json:"read"` // the last change
	Kept    uint64       `json:"kept"` // the first change that it can relay
	// Seen is the last change that has arrived behind a gap; 0 without one.
	Seen uint64 `json:"seen,omitempty"`
	// Linked says that the rest comes by the primary's own link. The position is then only an offer to
	// members that have given that primary up.
	Linked bool `json:"linked,omitempty"`
}

// lacks reports whether a member at this position needs changes from one at another.
func (p Position) lacks(other Position) bool { return !p.Linked && p.Read < other.Read }

// missesSeen reports whether a member at another position has later changes that only a comparison brings.
func (p Position) missesSeen(other Position) bool {
	return !p.Linked && !other.Linked && max(p.Read, p.Seen) < other.Seen
}

// term returns the claim under which the member's writes run, or 0.
func (s *State) term() uint64 {
	if s.Served {
		return s.Claim
	}
	return s.Consents
}

func (s *State) position(primary cache.NodeID) (Position, bool) {
	i := slices.IndexFunc(s.Lost, func(p Position) bool { return p.Primary == primary })
	if i < 0 {
		return Position{}, false
	}
	return s.Lost[i], true
}

// A candidate is this member or another, as they are ranked.
type candidate struct {
	id cache.NodeID
	*State
}

// outranks decides between two claimants, or two members that are none. A primary that was paused or
// cut off has no followers and the older claim.
func (a candidate) outranks(b candidate) bool {
	served := func(c candidate) int {
		if c.Served {
			return 1
		}
		return 0
	}
	return cmp.Or(
		cmp.Compare(served(a), served(b)),
		cmp.Compare(a.Fitness, b.Fitness),
		cmp.Compare(a.Followers, b.Followers),
		cmp.Compare(a.Claim, b.Claim),
		cmp.Compare(b.id, a.id),
	) > 0
}

func (m *member) claims() bool { return m.votes() && m.state.Claim != 0 }

func (m *member) hasResigned() bool { return m.votes() && m.state.Claim == 0 && m.state.Wrote > 0 }

func (m *member) candidate() candidate { return candidate{m.id, &m.state} }

func (o *Order) candidate() candidate { return candidate{o.config.ID(), &o.state} }

func (o *Order) linkedBeforeViews(m *member, hello *State, then *callbacks) {
	o.noteRelease(m, hello)
	if hello.InView {
		return
	}
	if began, apart := o.wasApart(m, hello); apart {
		o.merged = time.Now()
		then.add(func() { o.config.Merging(m.peer.Name(), began) })
	}
	if o.wasDeposed(m, hello) {
		o.endTerm()
		o.doubts.Add(1)
	}
}

// noteRival is given a member's next state. It stops this member's writes at once if the other has run some too.
func (o *Order) noteRival(m *member, s *State) {
	expected := m.gone || m.state.Served // writes have knowingly gone on without it
	m.led = m.led || s.Claim != 0
	o.state.Epoch = max(o.state.Epoch, s.Epoch)
	if s.Served && o.state.Served {
		o.endTerm()
		if !expected {
			o.doubts.Add(1)
		}
	}
}

// wasApart reports whether a member that links has had another primary, and since when.
func (o *Order) wasApart(m *member, theirs *State) (began time.Time, apart bool) {
	bothAct := o.state.Served && theirs.Served
	if m.lostAt.IsZero() { // nodes that start together may find each other late, and have written nothing
		bothWrote := theirs.Wrote > 0 && o.config.Logged() > 0
		return o.logged.since, bothAct && bothWrote
	}
	ours, other := o.state.Follows, theirs.Follows
	if o.state.Served {
		ours = o.config.ID()
	}
	if theirs.Served {
		other = m.id
	}
	outdated := ours == m.id || other == o.config.ID() // one still follows the other, which has resigned
	differ := ours != 0 && other != 0 && ours != other && !outdated
	if m.gone {
		return m.heardAt, differ || theirs.Merged // it may have changed sides on an earlier link
	}
	return m.heardAt, bothAct && !m.state.Served // else the link before this one has shown it
}

// wasDeposed reports whether a member that links has gone on under a later primary, without changes that
// writes here still wait for it to have. Its acknowledgement would then say nothing of their order.
//
// This member may have resigned already, or may never link with its successor: a primary that wakes from
// a pause meets the others one by one.
func (o *Order) wasDeposed(m *member, theirs *State) bool {
	if o.servedClaim == 0 || m.gone {
		return false
	}
	term := theirs.term()
	if term <= o.servedClaim || term == m.state.term() || theirs.Follows == o.config.ID() {
		return false
	}
	successor := o.members[theirs.Follows]
	if successor != nil && successor.claims() && successor.state.Claim == term { // it acts only with this member's log
		return false
	}
	end := o.state.Wrote
	if o.state.Served {
		end = o.config.Logged()
	}
	return m.peer.Progress().Acked < end
}
