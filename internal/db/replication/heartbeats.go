// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/json"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/view"
)

// Heartbeats sends the state of this member to the others.
type Heartbeats struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	ticks      *Ticks
	views      *Views

	announced State // core.state as it was last sent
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
	EpochNumber uint64 `json:"claim,omitempty"`  // the first view of its epoch
	Acting      bool   `json:"acting,omitempty"` // it runs writes

	Announces bool `json:"announces,omitempty"` // as the primary, it tells light hosts of changed keys on request

	// Of long scripts (scripts.go), by cmdlock.Hold.ID.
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
	Lossy     bool           `json:"lossy,omitempty"`      // many of the sender's packets on this link are lost

	WorkRoom int64 `json:"work_room,omitempty"` // see Host.WorkRoom; it changes too often to be part of State

	// Rules leaves out a view that the link has carried already.
	Rules *view.Heartbeat `json:"rules,omitempty"`
}

// announce sends the state where it is news, or is due as a heartbeat. stepped says that the machine
// has not changed since its result was put in force.
func (b *Heartbeats) announce(now time.Time, stepped bool) {
	changed := b.core.state != b.announced
	b.announced = b.core.state
	ticked := false
	for _, m := range b.memberList.members {
		if !m.participates() || b.ignores(m) {
			continue
		}
		due := changed || m.heartbeatSentAt.IsZero() || (now.Sub(m.heartbeatSentAt) >= b.beatInterval(m) && b.needsPeriodicHeartbeats(m) && m.link.Idle())
		var rules *view.Heartbeat
		if stepped {
			rules = b.rulesFor(m, due)
		}
		if !due && rules == nil {
			continue
		}
		if b.core.Acts() && !ticked {
			b.ticks.renew(now)
			ticked = true
		}
		m.link.Send(b.heartbeat(m, rules), true)
		if stepped {
			m.heartbeatSentAt = now
		}
	}
}

// ignores reports whether a member needs no further heartbeat, as two light hosts need only know each other's names.
func (b *Heartbeats) ignores(m *member) bool {
	return b.core.IsLight() && m.state.Light && m.sent.ID != 0
}

// beatInterval is longer on the link of a light host, because its lease does not depend on heartbeats.
func (b *Heartbeats) beatInterval(m *member) time.Duration {
	if b.core.IsLight() || m.state.Light {
		return b.core.config.Silence / 3
	}
	return b.core.config.Silence / beatsPerSilence
}

// needsPeriodicHeartbeats reports whether a member gets heartbeats without news. Followers without a vote need none of each other.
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

// rulesFor returns the machine's heartbeat for a member, or nil if none is due.
func (b *Heartbeats) rulesFor(m *member, due bool) *view.Heartbeat {
	h, last := b.views.heartbeat(m), m.sent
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

func (b *Heartbeats) heartbeat(to *member, rules *view.Heartbeat) []byte {
	h := heartbeat{State: b.core.state, Stall: b.stalls.own.delay.Truncate(time.Millisecond), Lossy: to.outboundLoss.isLossy(), Rules: rules}
	h.WorkRoom = b.core.workRoom()
	if h.Acting {
		h.Tick = b.ticks.own
	}
	if b.core.leading.Load() {
		h.Clock, h.LeavesOut = b.core.config.Now().UnixMilli(), b.memberList.leftOut()
	}
	text, _ := json.Marshal(&h) // none of its types can fail
	return append([]byte{stateMessage}, text...)
}
