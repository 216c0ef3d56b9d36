// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"slices"
	"time"

	"lateral/cache"
)

// Under the election of c582e3b, survivors announce how far they have read a lost primary's log. One that is ahead
// relays the rest. If it no longer has that, the other holds its clients back and compares its regions.

// recovery is the progress of collecting the log of a primary that has been given up.
type recovery struct {
	relayed map[Link]uint64 // up to which change each link has been sent

	// A comparison with a member that was ahead by more than it could relay.
	with     Link
	compared func() bool // nil if none is under way
	target   uint64      // that member's position
	reached  uint64      // the target of the last that was complete
}

// reviewLost brings the logs of lost primaries to the same position on all members.
func (o *Order) reviewLost(now time.Time) {
	var lost []Position
	lacking := ""
	for _, m := range o.members {
		if m.led {
			m.peer.Release(false)
		}
		if !m.led || (!m.gone && !m.hasResigned()) {
			continue
		}
		own := o.recoverLog(m)
		lost = append(lost, own)
		if m.recovery.compared != nil || (m.gone && o.awaitsPositions(m, now)) {
			lacking = "it lacks the last writes of the primary " + m.peer.Name()
		}
	}
	slices.SortFunc(lost, func(a, b Position) int { return cmp.Compare(a.Primary, b.Primary) })
	o.state.Lost = lost
	if lacking != o.Lacking() {
		o.lacking.Store(&lacking)
		o.config.Lacking()
	}
}

// awaitsPositions reports whether this member is held back, and has yet to learn how much the others have of
// a lost primary's log. That primary may have answered writes without it.
func (o *Order) awaitsPositions(lost *member, now time.Time) bool {
	if o.state.Fitness != Behind {
		return false
	}
	if !lost.peer.Ended() && now.Sub(lost.lostAt) >= o.config.LinkTimeout { // they may well have a link with it
		return false
	}
	return o.best(func(m *member) bool { return m.votes() && m.state.Follows == lost.id }) != nil
}

// recoverLog relays one log to the members that are behind, or catches up with one that is far ahead.
func (o *Order) recoverLog(lost *member) (own Position) {
	r := &lost.recovery
	switch {
	case r.compared == nil:
	case r.compared():
		r.reached, r.compared = r.target, nil
	case o.best(func(m *member) bool { return m.link == r.with }) == nil:
		r.compared = nil
	}
	progress := lost.peer.Progress()
	own = Position{Primary: lost.id, Read: progress.Intact, Kept: progress.Kept}
	if r.reached > own.Read || progress.Intact < progress.Received {
		own.Read = max(own.Read, r.reached)
		own.Kept = own.Read + 1
	}
	if progress.Received > own.Read {
		own.Seen = progress.Received
	}
	if lost.link != nil {
		own.Linked, own.Read = true, min(own.Read, lost.state.Wrote)
	}
	for _, m := range o.members {
		theirs, known := m.state.position(lost.id)
		if !m.votes() || !known {
			continue
		}
		switch {
		case own.missesSeen(theirs) && r.compared == nil:
			r.with, r.compared, r.target = m.link, m.peer.Compare(), theirs.Seen
		case theirs.lacks(own) && own.Kept <= theirs.Read+1:
			r.relay(lost.peer, m.link, theirs.Read+1, own.Read)
		case !own.lacks(theirs), r.compared != nil:
		case theirs.Kept > own.Read+1, own.Read != progress.Received:
			r.with, r.compared, r.target = m.link, m.peer.Compare(), theirs.Read
		}
	}
	return own
}

func (r *recovery) relay(log Peer, to Link, from, through uint64) {
	if r.relayed[to] >= through {
		return
	}
	if r.relayed == nil {
		r.relayed = map[Link]uint64{}
	}
	r.relayed[to] = through
	log.Relay(to, from)
}

// lacksChanges reports whether a member has more of a lost primary's log than this one.
func (o *Order) lacksChanges() bool {
	return slices.ContainsFunc(o.state.Lost, o.isBehindIn)
}

func (o *Order) isBehindIn(own Position) bool {
	ahead := func(m *member) bool {
		theirs, _ := m.state.position(own.Primary)
		return m.votes() && (own.lacks(theirs) || own.missesSeen(theirs))
	}
	return o.best(ahead) != nil
}

// settle ends the recovery when a primary acts. The primary goes on announcing a position for as long
// as a member is short of it.
func (o *Order) settle() {
	for _, m := range o.members {
		if !m.led || m.claims() || m == o.primary {
			continue
		}
		if (m.link == nil && !m.gone) || o.isRecovering(m) {
			continue
		}
		m.led = false
		m.peer.Release(true)
		o.wake() // for State.Lost
	}
}

func (o *Order) isRecovering(lost *member) bool {
	own, announced := o.state.position(lost.id)
	if !announced {
		return false
	}
	short := func(m *member) bool {
		theirs, known := m.state.position(lost.id)
		losing := m.state.Follows == lost.id && (m.state.Misses || own.Linked || lost.peer.Ended())
		return m.votes() && (losing || (known && theirs.lacks(own)))
	}
	if lost.recovery.compared != nil || o.isBehindIn(own) {
		return true
	}
	return o.best(short) != nil
}

// Lacking says why this member has to hold its clients back, or returns "".
func (o *Order) Lacking() string {
	if why := o.lacking.Load(); why != nil {
		return *why
	}
	return ""
}

// Leader returns a node if its writes are to reach this member by its log alone, and else nil.
// An element that a comparison brings earlier could be a part of a transaction.
func (o *Order) Leader(node cache.NodeID) Peer {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.best(func(m *member) bool { return m.led && m.peer.Node() == node })
	if m == nil || m.recovery.compared != nil {
		return nil
	}
	return m.peer
}
