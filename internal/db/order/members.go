// SPDX-License-Identifier: Apache-2.0

package order

import (
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// A member is another node, whether or not it has ordered regions.
type member struct {
	id      cache.NodeID
	peer    Peer
	link    Link  // nil while it has none
	ordered bool  // it takes part in the order
	state   State // the last that it has sent
	tick    Tick  // its earliest that has not been reached here; zero if there is none

	process              cache.NodeID
	addrs                []string
	localIP              string
	sent, received       view.Heartbeat // the last on its link
	unanswered           bool           // it is to get a heartbeat at once
	clock                int64          // of its last heartbeat, until that has been passed on
	clockAt              time.Time
	acked                peerAck   // the last that it has sent to this follower
	synced, syncAnswered syncPoint // its last answer to State.AsksSync, and the last that it was sent
	confirmed            uint64    // calls.ended at the last confirmation on its link

	lostAt  time.Time // when its last link ended
	heardAt time.Time // when that link had last delivered something
	gone    bool      // it has no link, and nothing waits for it any more
	watched time.Time // since when it has to send heartbeats; zero if it has not
	beaten  time.Time // when it was last sent the state
}

func (m *member) votes() bool { return m.link != nil && m.ordered }

// find returns the member with the smallest id among those that match, or nil.
func (o *Order) find(matches func(*member) bool) (found *member) {
	for _, m := range o.members {
		if matches(m) && (found == nil || m.id < found.id) {
			found = m
		}
	}
	return found
}

// Hello returns the State for the first frame of a link.
func (o *Order) Hello() *State {
	o.mu.Lock()
	defer o.mu.Unlock()
	return new(o.state)
}

// Linked is called before anything is read from a new link. hello is nil if the peer takes no part.
func (o *Order) Linked(p Peer, l Link, hello *State) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	m := o.members[p.ID()]
	if m != nil && m.link != nil { // the end of the link that this one replaces is reported later
		o.unlink(m, now)
	}
	if m == nil || m.peer != p {
		m = &member{id: p.ID(), peer: p, gone: true}
		o.members[m.id] = m
	}
	m.link, m.ordered = l, hello != nil
	m.beaten, m.confirmed = time.Time{}, 0
	m.synced, m.syncAnswered = syncPoint{}, syncPoint{}
	m.process, m.addrs, m.localIP = p.Node(), l.Addrs(), l.LocalIP()
	m.sent, m.received = view.Heartbeat{}, view.Heartbeat{}
	o.company.Store(true)
	if hello != nil {
		o.takeState(m, *hello)
	}
	m.gone = false
	o.wake()
}

// Unlinked is called when nothing more is read from a link.
func (o *Order) Unlinked(id cache.NodeID, l Link) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m := o.members[id]; m != nil && m.link == l {
		o.unlink(m, time.Now())
		o.wake()
	}
}

func (o *Order) unlink(m *member, now time.Time) {
	o.queue.push(job{abandon: m.link})
	o.orphanCalls(m)
	o.endFeed(m)
	if o.following.link == m.link {
		o.unsubscribe()
	}
	m.heardAt = now.Add(-m.link.Silence())
	m.link, m.lostAt, m.watched = nil, now, time.Time{}
}

func (o *Order) takeState(m *member, s State) {
	if s == m.state && !m.beaten.IsZero() { // a heartbeat
		return
	}
	m.state = s
	if s.Watches {
		o.notes.wanted.Store(true)
	}
	o.wake()
}

// grace is how long a member without a link may take to come back.
func (o *Order) grace() time.Duration { return o.config.Silence / 4 }

// A member that was given up is remembered, to recognise a partition. One that seems to have ended may be
// behind a firewall that refuses connections.
const (
	keepGone  = 7 * 24 * time.Hour
	keepEnded = 10 * time.Minute
)

// reviewMembers ends silent links and gives members up. It reports whether one is about to be.
func (o *Order) reviewMembers(now time.Time, then *callbacks) (unsettled bool) {
	company := false
	for id, m := range o.members {
		switch {
		case m.link != nil:
			o.watch(m, now, then)
		case !m.gone:
			m.gone = o.givesUp(m, now)
			unsettled = unsettled || !m.gone
		case m == o.primary, now.Sub(m.lostAt) < keepEnded:
		case m.peer.Ended(), now.Sub(m.lostAt) > keepGone:
			delete(o.members, id)
		}
		company = company || !m.gone
	}
	o.company.Store(company)
	return unsettled
}

func (o *Order) givesUp(m *member, now time.Time) bool {
	lost := now.Sub(m.lostAt)
	if m.peer.Ended() || lost >= o.config.LinkTimeout {
		return true
	}
	greeting := !m.peer.Reached().Before(m.lostAt)
	if greeting && now.Sub(m.heardAt) < o.config.Silence+o.grace() { // no longer than for a silent one
		return false
	}
	// After a pause of this process the link has ended for that reason, and the next takes its time.
	return lost >= o.grace() && now.Sub(o.resumed) >= 2*o.grace()
}

// watch ends the link between the primary and another member if it is silent.
func (o *Order) watch(m *member, now time.Time, then *callbacks) {
	if !m.votes() || (o.state.Claim == 0 && m.state.Claim == 0) {
		m.watched = time.Time{}
		return
	}
	if m.watched.IsZero() {
		m.watched = now
	}
	if min(m.link.Silence(), now.Sub(m.watched), now.Sub(o.resumed)) >= o.config.Silence {
		link := m.link
		why := fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", o.config.Silence)
		then.add(func() { link.Abandon(why) })
	}
}
