// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"fmt"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
)

// MemberList tracks the other members, their links, and which of them is the primary.
type MemberList struct {
	core *core

	members map[cache.NodeID]*member
	// primary is the primary that this host follows. It is nil if there is none, or if this host is
	// the primary.
	primary        *member
	noPrimarySince time.Time   // since when no primary has been active; zero while one is
	hasPeers       atomic.Bool // some member has a link, or may still reconnect
}

// A member is this host's record of another node in the mesh, whether or not that node has
// databases.
type member struct {
	id         cache.NodeID
	peer       Peer
	link       Link  // nil while disconnected
	replicates bool  // the member takes part in replication
	state      State // the last State received from it
	// tick is the primary's time and log index for key expiry, until this host has applied the log
	// up to that index. It is zero if none is pending.
	tick Tick

	host           view.HostID // the host ID that it last announced
	witness        bool
	process        cache.NodeID
	addrs          []string
	localIP        string
	sent, received view.Heartbeat // the last heartbeats on its link
	unanswered     bool           // it needs a heartbeat immediately
	// clock is the time in the member's last heartbeat. It is reset to 0 once it has been passed to
	// Host.PrimaryClock.
	clock   int64
	clockAt time.Time
	acked   peerAck // its last acknowledgement to this replica
	// synced is the log position up to which the member has reported syncing its disk, and
	// syncAnswered the position that this host has reported to the member.
	synced, syncAnswered syncPoint
	confirmed            uint64 // Calls.ended when the member was last told which calls have finished
	probing              probeState
	rollCalls            []rollCallProbe // oldest first
	backlog              backlog

	stall     time.Duration  // the delay that the member last reported for itself
	leavesOut []cache.NodeID // the processes that the member, as the primary, excludes for being slow
	workRoom  int64          // bytes that one command may use on the member, as last reported

	outboundLoss lossMeter // measures the packets that this host sends on the link
	reportsLoss  bool      // the last heartbeat said that the other direction is lossy

	// The next three fields are used while this host is the primary; see slow_hosts.go.
	waits    paceGauge // how long its acknowledgements take
	outpaced bool      // it is slow, and a fast replica can replace it
	tooSlow  bool      // it is so slow that it is dropped even if no other replica remains

	// lateSince is when the member's heartbeats began to be late, or zero if the last one was on
	// time.
	lateSince time.Time
	lostAt    time.Time // when its last link closed
	heardAt   time.Time // when that link last delivered data
	gone      bool      // it has no link, and is no longer expected to reconnect soon
	// watched is when this host began to check the link for silence, or zero if it does not check
	// it.
	watched         time.Time
	heartbeatSentAt time.Time // when it was last sent a heartbeat

	// suspect is the member's process that was last suspected and has not been heard from since, or 0.
	suspect            cache.NodeID
	suspectSilentSince time.Time
	// isSilent means that the view state machine has not heard from the process within DownAfter.
	isSilent bool
}

// participates reports whether a member has a link and takes part in replication.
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

// A member that is gone stays in the list for keepGone, so that a network partition can be
// recognized. A member whose process seems to have exited stays for keepEnded, because it may only
// be behind a firewall that refuses connections.
const (
	keepGone  = 7 * 24 * time.Hour
	keepEnded = 10 * time.Minute
)

// reconcile closes silent links, marks disconnected members as gone, and eventually deletes them.
// It reports whether a disconnected member is still within its time to reconnect.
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

// isGone reports whether to stop waiting for a disconnected member to reconnect.
func (r *MemberList) isGone(m *member, now time.Time) bool {
	lost := now.Sub(m.lostAt)
	if m.peer.Ended() || lost >= r.core.config.LinkTimeout {
		return true
	}
	greeting := !m.peer.LastConnected().Before(m.lostAt)
	// A new connection is in its handshake. Wait for it, but no longer than for a member that has
	// stopped responding.
	if greeting && now.Sub(m.heardAt) < r.core.config.Silence+r.core.reconnectGrace() {
		return false
	}
	// If this process was paused, the pause is what closed the link, so allow extra time for the
	// new link.
	return lost >= r.core.reconnectGrace() && now.Sub(r.core.resumed) >= 2*r.core.reconnectGrace()
}

// closeIfSilent closes the link to a member after Config.Silence without data, if either end of the
// link is the primary.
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

// hasElectedPrimary reports whether this host or a linked member is the primary of a view, and so
// is active or about to be.
func (r *MemberList) hasElectedPrimary() bool {
	return r.core.state.EpochNumber != 0 || r.find(func(m *member) bool { return m.participates() && m.state.EpochNumber != 0 }) != nil
}

// primaryName returns the name of the active primary, or "" if there is none.
func (r *MemberList) primaryName() string {
	switch {
	case r.core.state.Acting:
		return r.core.config.Name
	case r.primaryActs():
		return r.primary.peer.Name()
	}
	return ""
}

// primaryActs reports whether another host is the active primary of the current epoch, and is
// linked.
func (r *MemberList) primaryActs() bool {
	p := r.primary
	if p == nil || p.link == nil || !p.state.Acting {
		return false
	}
	return p.state.EpochNumber == r.core.View().Epoch().First
}

// mayRelay reports whether this host may send its reads to the primary. It must have received a
// heartbeat from the primary, not just the link's handshake. Only then does this host have the
// cluster's users, and know whether it has been removed.
func (r *MemberList) mayRelay() bool {
	return !r.core.host.Witness && r.primaryActs() && r.primary.received.View.Epoch() == r.core.View().Epoch()
}

// isOutsider reports whether a member has been removed, has diverged, or belongs to another cluster,
// and so will not join this cluster automatically.
func (r *MemberList) isOutsider(m *member) bool {
	v, theirs := r.core.View(), m.received.View
	return v.HasRemoved(m.received.ID) || m.received.Diverged || areRivals(v, theirs) || (v != nil && theirs != nil && !v.IsRelated(theirs))
}

// areRivals reports whether two views are from the two sides of a partition that have both taken over.
func areRivals(a, b *view.View) bool { return a.Excludes(b) && b.Excludes(a) }

// linkedProcess returns the linked member for a process, or nil.
func (r *MemberList) linkedProcess(process cache.NodeID) *member {
	return r.find(func(m *member) bool { return m.process == process && m.participates() })
}
