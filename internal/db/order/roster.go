// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// roster knows the other members, and sends them heartbeats.
type roster struct {
	*core
	views  *views
	calls  *calls
	ticks  *ticks
	stalls *stalls

	members   map[cache.NodeID]*member
	primary   *member     // the one that this member follows; nil: none, or itself
	vacant    time.Time   // since when no primary acts; zero while one does
	company   atomic.Bool // a member has a link, or has not been given up yet
	announced State       // core.state as it was last sent
}

// A member is another node, whether or not it has ordered regions.
type member struct {
	id      cache.NodeID
	peer    Peer
	link    Link  // nil while it has none
	ordered bool  // it takes part in the order
	state   State // the last that it has sent
	tick    Tick  // its earliest that has not been reached here; zero if there is none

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
	probing              probing
	old                  oldHost // see compat.go

	stall     time.Duration  // see heartbeat
	leavesOut []cache.NodeID // likewise

	// While this member is the primary (slow_copies.go).
	waits    gauge // of the log for its acknowledgements
	outpaced bool  // it is slow, and a prompt copy stands in for it
	tooSlow  bool  // it is slower than even the last copy may be

	lateSince time.Time // from when on its heartbeats have been late; zero if the last was not
	lostAt    time.Time // when its last link ended
	heardAt   time.Time // when that link had last delivered something
	gone      bool      // it has no link, and nothing waits for it any more
	watched   time.Time // since when it has to send heartbeats; zero if it has not
	beaten    time.Time // when it was last sent the state
}

func (m *member) votes() bool { return m.link != nil && m.ordered }

// find returns the member with the smallest id among those that match, or nil.
func (r *roster) find(matches func(*member) bool) (found *member) {
	for _, m := range r.members {
		if matches(m) && (found == nil || m.id < found.id) {
			found = m
		}
	}
	return found
}

// Hello returns the State for the first frame of a link.
func (r *roster) Hello() *State {
	r.mu.Lock()
	defer r.mu.Unlock()
	hello := r.state
	hello.Host, hello.Witness = r.self, r.host.Witness
	return &hello
}

// A member that was given up is remembered, to recognise a partition. One that seems to have ended may be
// behind a firewall that refuses connections.
const (
	keepGone  = 7 * 24 * time.Hour
	keepEnded = 10 * time.Minute
)

// review ends silent links and gives members up. It reports whether one is about to be.
func (r *roster) review(now time.Time, then *callbacks) (unsettled bool) {
	company := false
	for id, m := range r.members {
		switch {
		case m.link != nil:
			r.watch(m, now, then)
		case !m.gone:
			m.gone = r.givesUp(m, now)
			unsettled = unsettled || !m.gone
		case m == r.primary, now.Sub(m.lostAt) < keepEnded:
		case m.state.Light, m.peer.Ended(), now.Sub(m.lostAt) > keepGone:
			delete(r.members, id)
		}
		company = company || !m.gone
	}
	r.company.Store(company)
	return unsettled
}

func (r *roster) givesUp(m *member, now time.Time) bool {
	lost := now.Sub(m.lostAt)
	if m.peer.Ended() || lost >= r.config.LinkTimeout {
		return true
	}
	greeting := !m.peer.Reached().Before(m.lostAt)
	if greeting && now.Sub(m.heardAt) < r.config.Silence+r.grace() { // no longer than for a silent one
		return false
	}
	// After a pause of this process the link has ended for that reason, and the next takes its time.
	return lost >= r.grace() && now.Sub(r.resumed) >= 2*r.grace()
}

// watch ends the link between the primary and another member if it is silent.
func (r *roster) watch(m *member, now time.Time, then *callbacks) {
	if !m.votes() || (r.state.Claim == 0 && m.state.Claim == 0) {
		m.watched = time.Time{}
		return
	}
	if m.watched.IsZero() {
		m.watched = now
	}
	if min(m.link.Silence(), now.Sub(m.watched), now.Sub(r.resumed)) >= r.config.Silence {
		link := m.link
		why := fmt.Errorf("nothing was received for %v: the process is stopped or the network drops packets", r.config.Silence)
		then.add(func() { link.Abandon(why) })
	}
}

// hasClaimant reports whether a member leads a view, and so is about to act.
func (r *roster) hasClaimant() bool {
	return r.state.Claim != 0 || r.find(func(m *member) bool { return m.votes() && m.state.Claim != 0 }) != nil
}

// primaryName is "" while none acts.
func (r *roster) primaryName() string {
	switch {
	case r.state.Acting:
		return r.config.Name
	case r.primaryActs():
		return r.primary.peer.Name()
	}
	return ""
}

func (r *roster) primaryActs() bool {
	p := r.primary
	if p == nil || p.link == nil || !p.state.Acting {
		return false
	}
	return p.state.Claim == r.View().Epoch().First
}

// mayRelay reports whether the primary may answer this member's reads. Its hello does not suffice: only with its
// first heartbeat does this member have the cluster's users, and learn whether it has been removed.
func (r *roster) mayRelay() bool {
	return !r.host.Witness && r.primaryActs() && r.primary.received.View.Epoch() == r.View().Epoch()
}

// choosePrimary finds the member to which calls go. What an earlier one answers no longer counts.
func (r *roster) choosePrimary() {
	v := r.View()
	next := r.linkedProcess(v.Epoch().Process)
	if was := r.primary; was != next && was != nil && was.link != nil {
		r.calls.orphanAll(was)
	}
	if v.HasRemoved(r.self) { // the primary still answers, or sends back, what it has been sent
		next = nil
	}
	r.primary = next
	if next != nil && next.clock != 0 {
		r.host.PrimaryClock(next.clock + time.Since(next.clockAt).Milliseconds())
		next.clock = 0
	}
	if r.primaryName() != "" {
		r.vacant = time.Time{}
	} else if r.vacant.IsZero() {
		r.vacant = time.Now()
	}
}

// isOutsider reports whether a member will not become a host of this cluster by itself.
func (r *roster) isOutsider(m *member) bool {
	v, theirs := r.View(), m.received.View
	return v.HasRemoved(m.received.ID) || (v != nil && theirs != nil && !v.IsRelated(theirs))
}

// linkedProcess returns nil if a process has no link.
func (r *roster) linkedProcess(process cache.NodeID) *member {
	return r.find(func(m *member) bool { return m.process == process && m.votes() })
}

// A State is what a member announces.
type State struct {
	compatState

	// Only in a hello, so that the role is known before the first frame.
	Host    view.HostID `json:"host,omitempty"`
	Witness bool        `json:"witness,omitempty"`

	InView   bool   `json:"in_view,omitempty"`   // it has a view
	Limit    int64  `json:"limit,omitempty"`     // of its memory
	Headroom int64  `json:"headroom,omitempty"`  // see Room
	TooSmall bool   `json:"too_small,omitempty"` // see Room
	Refused  string `json:"refused,omitempty"`   // why it takes no copy
	Watches  bool   `json:"watches,omitempty"`   // it wants notes

	OnlyLogged bool `json:"only_logged,omitempty"` // it holds no value that the log does not have

	Slow  bool `json:"slow,omitempty"`  // it lacks CPU, its disk or its links fail, or it is on probation after that
	Light bool `json:"light,omitempty"` // see light.go

	Syncs    bool      `json:"syncs,omitempty"`    // it counts only what its disk has synced
	AsksSync syncPoint `json:"asks_sync,omitzero"` // what it last wanted all disks to sync

	Tier Tier `json:"tier,omitzero"`

	// Of the primary; else zero.
	Claim  uint64 `json:"claim,omitempty"`  // the first view of its epoch
	Acting bool   `json:"acting,omitempty"` // it runs writes

	Announces bool `json:"announces,omitempty"` // as the primary, it tells light hosts of changed keys on request

	// Of long scripts (scripts.go), by gate.Hold.ID.
	Script uint64 `json:"script,omitempty"` // the one that runs on it
	Busy   bool   `json:"busy,omitempty"`   // that one has passed the threshold
	Kills  uint64 `json:"kills,omitempty"`  // the one that it asks another member to end
	Killed uint64 `json:"killed,omitempty"` // the last one that it has ended at such a request
}

// A heartbeat is the text of a state message.
type heartbeat struct {
	State
	Tick        // only of a primary that acts
	Clock int64 `json:"clock,omitempty"` // of a primary: ms since 1970

	Stall     time.Duration  `json:"stall,omitempty"`      // the delay of its own pace
	LeavesOut []cache.NodeID `json:"leaves_out,omitempty"` // of a primary: the processes that are too slow to be current

	// Rules leaves out a view that the link has carried already.
	Rules *view.Heartbeat `json:"rules,omitempty"`
}

// announce sends the state where it is news, or is due as a heartbeat. stepped says that the machine
// has not changed since its result was put in force.
func (r *roster) announce(now time.Time, stepped bool) {
	changed := r.state != r.announced
	r.announced = r.state
	ticked := false
	for _, m := range r.members {
		if !m.votes() || r.ignores(m) {
			continue
		}
		due := changed || m.beaten.IsZero() || (now.Sub(m.beaten) >= r.beatInterval(m) && r.beatsFor(m) && m.link.Idle())
		var rules *view.Heartbeat
		if stepped {
			rules = r.rulesFor(m, due)
		}
		if !due && rules == nil {
			continue
		}
		if r.Acts() && !ticked {
			r.ticks.renew(now)
			ticked = true
		}
		m.link.Send(r.heartbeat(rules), true)
		if stepped {
			m.beaten = now
		}
	}
}

// ignores reports whether a member needs no further heartbeat, as two light hosts need only know each other's names.
func (r *roster) ignores(m *member) bool { return r.IsLight() && m.state.Light && m.sent.ID != 0 }

// beatInterval is longer on the link of a light host, whose lease does not depend on heartbeats.
func (r *roster) beatInterval(m *member) time.Duration {
	if r.IsLight() || m.state.Light {
		return r.config.Silence / 3
	}
	return r.config.Silence / beatsPerSilence
}

// beatsFor reports whether a member gets heartbeats without news. Followers without a vote need none of each other.
func (r *roster) beatsFor(m *member) bool {
	v := r.View()
	switch {
	case !m.watched.IsZero():
		return true
	case r.IsLight(), m.state.Light:
		return false
	case !r.vacant.IsZero(), m.received.View.ID() != v.ID():
		return true
	}
	return v.Host(m.received.ID).Votes && v.Host(r.self).Votes
}

// rulesFor returns the machine's heartbeat for a member, or nil if none is due.
func (r *roster) rulesFor(m *member, due bool) *view.Heartbeat {
	h, last := r.views.heartbeat(m), m.sent
	if !due && !m.unanswered && !isNews(&h, &last) {
		return nil
	}
	m.sent, m.unanswered = h, false
	if h.View == last.View {
		h.View = nil
	}
	return new(h)
}

func isNews(h, last *view.Heartbeat) bool {
	return h.Status != last.Status || (h.Lease == 0) != (last.Lease == 0) || !slices.Equal(h.Remove, last.Remove)
}

func (r *roster) heartbeat(rules *view.Heartbeat) []byte {
	h := heartbeat{State: r.state, Stall: r.stalls.own.delay.Truncate(time.Millisecond), Rules: rules}
	if h.Acting {
		h.Tick = r.ticks.own
	}
	if r.leading.Load() {
		h.Clock, h.LeavesOut = r.config.Now().UnixMilli(), r.leftOut()
	}
	text, _ := json.Marshal(&h) // none of its types can fail
	return append([]byte{stateMessage}, text...)
}
