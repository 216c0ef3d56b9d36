// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/json"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/replication/view"
)

// Heartbeats sends this host's state to the other members.
type Heartbeats struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	ticks      *Ticks
	views      *Views

	announced State     // core.state as it was last sent
	nextDue   time.Time // when the next periodic heartbeat is due, as of the last call of announce
}

// A State is what a host announces about itself, in its hello (the first frame of a link) and in
// each heartbeat.
type State struct {
	features

	// Host and Witness are set only in a hello, so that the peer's role is known before its first
	// frame.
	Host    view.HostID `json:"host,omitempty"`
	Witness bool        `json:"witness,omitempty"`

	InView   bool   `json:"in_view,omitempty"`   // the host has a view
	Limit    int64  `json:"limit,omitempty"`     // its memory limit, in bytes
	Headroom int64  `json:"headroom,omitempty"`  // bytes that running commands may use beyond Limit
	TooSmall bool   `json:"too_small,omitempty"` // Limit has dropped below the size of the data
	Refused  string `json:"refused,omitempty"`   // why it cannot hold the data, or ""
	Watches  bool   `json:"watches,omitempty"`   // it needs to know which client made each change; see Notes

	OnlyLogged bool `json:"only_logged,omitempty"` // all its values came through the replication log

	// Slow means that the host is short of CPU, or that its disk or its links are failing. It stays
	// set for a probation period after the host has recovered.
	Slow  bool `json:"slow,omitempty"`
	Light bool `json:"light,omitempty"` // it is a light host, which caches only the keys that its clients read

	Syncs    bool       `json:"syncs,omitempty"`    // it syncs the writes of durable databases before it acknowledges them
	AsksSync syncPoint  `json:"asks_sync,omitzero"` // the log index that it last asked all hosts to sync
	Disk     diskHealth `json:"disk,omitzero"`
	// Unstorable is set by a primary that refuses writes, because no disk can store them.
	Unstorable bool `json:"unstorable,omitempty"`
	// FailsRehearsal is set while the host cannot write its unchanged vote again; see recordWriter.rehearse.
	FailsRehearsal bool `json:"fails_rehearsal,omitempty"`

	Tier    Tier    `json:"tier,omitzero"`
	Contact Contact `json:"contact,omitzero"`
	Paths   string  `json:"paths,omitempty"` // see PathReport

	Arbiter        arbiter.Report `json:"arbiter,omitzero"`
	ArbiterIsLocal bool           `json:"arbiter_local,omitempty"` // the sender reaches the arbiter on its own machine

	// The next two fields are zero except on the primary.
	EpochNumber uint64 `json:"claim,omitempty"`  // the number of the epoch's first view
	Acting      bool   `json:"acting,omitempty"` // it accepts writes

	Announces bool `json:"announces,omitempty"` // as the primary, it can notify light hosts of changed keys

	// The following fields identify long-running scripts by their cmdlock.Hold.ID; see scripts.go.
	Script uint64 `json:"script,omitempty"` // the script that runs on this host
	Busy   bool   `json:"busy,omitempty"`   // that script has exceeded busy-reply-threshold
	Kills  uint64 `json:"kills,omitempty"`  // a script that another host is asked to kill
	Killed uint64 `json:"killed,omitempty"` // the last script killed at another host's request
}

// features are constants of the protocol. Release e2c1e59c refuses a hello that lacks one of them.
type features struct {
	Functions    bool `json:"functions,omitempty"`
	KnowsArbiter bool `json:"knows_arbiter,omitempty"`
	Redis88      bool `json:"redis88,omitempty"`
	Rewinds      bool `json:"rewinds,omitempty"`
}

var allFeatures = features{Functions: true, KnowsArbiter: true, Redis88: true, Rewinds: true}

// A heartbeat is the JSON body of a state message.
type heartbeat struct {
	State
	Tick        // set only by an active primary
	Clock int64 `json:"clock,omitempty"` // the primary's time, in ms since 1970

	Stall     time.Duration  `json:"stall,omitempty"`      // the delay that the sender measures for itself; see Stalls
	LeavesOut []cache.NodeID `json:"leaves_out,omitempty"` // from the primary: the processes that it excludes for being slow
	Lossy     bool           `json:"lossy,omitempty"`      // many of the sender's packets on this link are lost

	// WorkRoom is how many bytes one command may use on the sender. It changes too often to be part
	// of State.
	WorkRoom int64 `json:"work_room,omitempty"`

	// Rules is the heartbeat of the view state machine. Its View is omitted if the same view has
	// already been sent on the link.
	Rules *view.Heartbeat `json:"rules,omitempty"`
}

// announce sends a heartbeat to each member for which the state has changed or a periodic heartbeat
// is due. stepped must be true only if the view state machine has not changed since its last step
// was applied. Only then is the machine's own heartbeat included.
func (b *Heartbeats) announce(now time.Time, stepped bool) {
	changed := b.core.state != b.announced
	b.announced = b.core.state
	b.nextDue = now.Add(b.core.config.Silence)
	ticked := false
	for _, m := range b.memberList.members {
		if !m.participates() || b.ignores(m) {
			continue
		}
		due := b.isPeriodicDue(m, now) || changed || m.heartbeatSentAt.IsZero()
		var rules *view.Heartbeat
		if stepped {
			rules = b.rulesFor(m, due)
		}
		if !due && rules == nil {
			continue
		}
		// An active primary sends its time and log index, by which replicas expire keys. Sample
		// them once for all members.
		if b.core.IsActivePrimary() && !ticked {
			b.ticks.renew(now)
			ticked = true
		}
		m.link.Send(b.heartbeat(m, rules), true)
		if stepped {
			m.heartbeatSentAt = now
		}
	}
}

// isPeriodicDue reports whether a member should get its periodic heartbeat now, and updates nextDue.
// A heartbeat may go out a little early, so that one pass serves all members.
func (b *Heartbeats) isPeriodicDue(m *member, now time.Time) bool {
	// Do not pile up heartbeats on a link that is blocked. A link that is merely busy gets them.
	blocked := m.sent.Sent-m.received.Ack >= b.core.config.Silence
	if m.sent.Sent == 0 || m.state.Light {
		// These heartbeats are not acknowledged, but a watched link is closed when it stops responding.
		// They must go out on a busy link, because they tell the primary how large a reply may be.
		blocked = m.watched.IsZero()
	}
	if !b.needsPeriodicHeartbeats(m) || (blocked && !m.link.Idle()) {
		return false
	}
	interval := b.beatInterval(m)
	next := m.heartbeatSentAt.Add(interval)
	due := next.Sub(now) <= interval/4
	if due {
		next = now.Add(interval)
	}
	// Move the next pass towards an instant at which other periodic work runs too; see sleep.Aligned.
	// The step is small enough that the heartbeat is due in that pass.
	if interval >= sleep.Grain {
		next = next.Add(-min(time.Duration(next.UnixNano())%sleep.Grain, interval/5))
	}
	if next.Before(b.nextDue) {
		b.nextDue = next
	}
	return due
}

// ignores reports whether a member needs no further heartbeats. Two light hosts only need to
// exchange their names once.
func (b *Heartbeats) ignores(m *member) bool {
	return b.core.IsLight() && m.state.Light && m.sent.ID != 0
}

// beatInterval returns the time between heartbeats to a member. It is longer if either end is a
// light host, whose lease does not depend on heartbeats.
func (b *Heartbeats) beatInterval(m *member) time.Duration {
	if b.core.IsLight() || m.state.Light {
		return b.core.config.Silence / 3
	}
	return b.views.renewalInterval(m)
}

// needsPeriodicHeartbeats reports whether a member gets heartbeats even when nothing has changed.
// In a stable cluster they are needed only between the primary and each member, and among the
// voters.
func (b *Heartbeats) needsPeriodicHeartbeats(m *member) bool {
	v := b.core.View()
	switch {
	case !m.watched.IsZero():
		return true
	case b.core.IsLight(), m.state.Light:
		return false
	case !b.memberList.noPrimarySince.IsZero(), m.received.View.ID() != v.ID():
		return true
	}
	return v.Host(m.received.ID).Votes && v.Host(b.core.self).Votes
}

// rulesFor returns the view state machine's heartbeat for a member, or nil if there is no reason to
// send one.
func (b *Heartbeats) rulesFor(m *member, due bool) *view.Heartbeat {
	h, last := b.views.heartbeat(m), m.sent
	if !due && !m.unanswered && !h.IsNewsAfter(&last) {
		return nil
	}
	m.sent, m.unanswered = h, false
	if h.View == last.View {
		h.View = nil
	}
	return new(h)
}

func (b *Heartbeats) heartbeat(to *member, rules *view.Heartbeat) []byte {
	h := heartbeat{State: b.core.state, Stall: b.stalls.own.delay.Truncate(time.Millisecond), Lossy: to.outboundLoss.isLossy(), Rules: rules}
	h.WorkRoom = b.core.workRoom()
	if h.Acting {
		h.Tick = b.ticks.own
	}
	if b.core.leading.Load() {
		h.Clock, h.LeavesOut = b.core.config.Now().UnixMilli(), b.memberList.leftOut()
	}
	text, _ := json.Marshal(&h) // marshaling these types cannot fail
	return append([]byte{stateMessage}, text...)
}
