// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/view"
)

// MemberList knows the other members, and which of them is the primary.
type MemberList struct {
	core *core

	members        map[cache.NodeID]*member
	primary        *member     // the one that this member follows; nil: none, or itself
	noPrimarySince time.Time   // since when no primary acts; zero while one does
	hasPeers       atomic.Bool // a member has a link, or has not been given up yet
}

// A member is another node, whether or not it has ordered regions.
type member struct {
	id         cache.NodeID
	peer       Peer
	link       Link  // nil while it has none
	replicates bool  // it takes part in the order
	state      State // the last that it has sent
	tick       Tick  // its earliest that has not been reached here; zero if there is none

	host                 view.HostID // as it has last named itself
	witness              bool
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
	probing              probeState
	old                  oldHost // see compat.go

	stall     time.Duration  // see heartbeat
	leavesOut []cache.NodeID // likewise
	workRoom  int64          // likewise

	outboundLoss lossMeter // of the packets that this host sends on the link
	reportsLoss  bool      // the last heartbeat said that the other direction is lossy

	// While this member is the primary (slow_copies.go).
	waits    paceGauge // of the log for its acknowledgements
	outpaced bool      // it is slow, and a prompt copy stands in for it
	tooSlow  bool      // it is slower than even the last copy may be

	lateSince       time.Time // from when on its heartbeats have been late; zero if the last was not
	lostAt          time.Time // when its last link ended
	heardAt         time.Time // when that link had last delivered something
	gone            bool      // it has no link, and nothing waits for it any more
	watched         time.Time // since when it has to send heartbeats; zero if it has not
	heartbeatSentAt time.Time // when it was last sent the state
}

func (m *member) participates() bool { return m.link != nil && m.replicates }

// find returns the member with the smallest id among those that match, or nil.
func (r *MemberList) find(matches func(*member) bool) (found *member) {
	for _, m := range r.members {
		if matches(m) && (found == nil || m.id < found.id) {
			found = m
		}
	}
	return found
}

// Hello returns the State for the first frame of a link.
func (r *MemberList) Hello() *State {
	r.core.mu.Lock()
	defer r.core.mu.Unlock()
	hello := r.core.state
	hello.Host, hello.Witness = r.core.self, r.core.host.Witness
	return &hello
}

// A member that was given up is remembered, to recognise a partition. One that seems to have ended may be
// behind a firewall that refuses connections.
const (
	keepGone  = 7 * 24 * time.Hour
	keepEnded = 10 * time.Minute
)

// reconcile ends silent links and gives members up. It reports whether one is about to be.
func (r *MemberList) reconcile(now time.Time, then *callbacks) (unsettled bool) {
	company := false
	for id, m := range r.members {
		switch {
		case m.link != nil:
			r.closeIfSilent(m, now, then)
		case !m.gone:
			m.gone = r.isGone(m, now)
			unsettled = unsettled || !m.gone
		case m == r.primary, now.Sub(m.lostAt) < keepEnded:
		case m.state.Light, m.peer.Ended(), now.Sub(m.lostAt) > keepGone:
			delete(r.members, id)
		}
		company = company || !m.gone
	}
	r.hasPeers.Store(company)
	return unsettled
}

func (r *MemberList) isGone(m *member, now time.Time) bool {
	lost := now.Sub(m.lostAt)
	if m.peer.Ended() || lost >= r.core.config.LinkTimeout {
		return true
	}
	greeting := !m.peer.Reached().Before(m.lostAt)
	if greeting && now.Sub(m.heardAt) < r.core.config.Silence+r.core.reconnectGrace() { // no longer than for a silent one
		return false
	}
	// After a pause of this process the link has ended for that reason, and the next takes its time.
	return lost >= r.core.reconnectGrace() && now.Sub(r.core.resumed) >= 2*r.core.reconnectGrace()
}

// closeIfSilent ends the link between the primary and another member if it is silent.
func (r *MemberList) closeIfSilent(m *member, now time.Time, then *callbacks) {
	if !m.participates() || (r.core.state.EpochNumber == 0 && m.state.EpochNumber == 0) {
		m.watched = time.Time{}
		return
	}
	if m.watched.IsZero() {
		m.watched = now
	}
	if min(m.link.Silence(), now.Sub(m.watched), now.Sub(r.core.resumed)) >= r.core.config.Silence {
		link := m.link
		why := fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", r.core.config.Silence)
		then.add(func() { link.Abandon(why) })
	}
}

// hasElectedPrimary reports whether a member leads a view, and so is about to act.
func (r *MemberList) hasElectedPrimary() bool {
	return r.core.state.EpochNumber != 0 || r.find(func(m *member) bool { return m.participates() && m.state.EpochNumber != 0 }) != nil
}

// primaryName is "" while none acts.
func (r *MemberList) primaryName() string {
	switch {
	case r.core.state.Acting:
		return r.core.config.Name
	case r.primaryActs():
		return r.primary.peer.Name()
	}
	return ""
}

func (r *MemberList) primaryActs() bool {
	p := r.primary
	if p == nil || p.link == nil || !p.state.Acting {
		return false
	}
	return p.state.EpochNumber == r.core.View().Epoch().First
}

// mayRelay reports whether the primary may answer this member's reads. Its hello does not suffice: only with its
// first heartbeat does this member have the cluster's users, and learn whether it has been removed.
func (r *MemberList) mayRelay() bool {
	return !r.core.host.Witness && r.primaryActs() && r.primary.received.View.Epoch() == r.core.View().Epoch()
}

// isOutsider reports whether a member will not become a host of this cluster by itself.
func (r *MemberList) isOutsider(m *member) bool {
	v, theirs := r.core.View(), m.received.View
	return v.HasRemoved(m.received.ID) || (v != nil && theirs != nil && !v.IsRelated(theirs))
}

// linkedProcess returns nil if a process has no link.
func (r *MemberList) linkedProcess(process cache.NodeID) *member {
	return r.find(func(m *member) bool { return m.process == process && m.participates() })
}
