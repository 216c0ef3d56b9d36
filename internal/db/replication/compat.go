// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/json"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/view"
)

// compatState has the fields of a State by which released builds learn what a peer can do. 173fc03f withholds a
// feature from a peer that omits its field. This build sends those that it supports, and tells builds apart by State.IsTooOld.
type compatState struct {
	Views      bool `json:"views,omitempty"` // false only from c582e3b
	Outcomes   bool `json:"outcomes,omitempty"`
	Paces      bool `json:"paces,omitempty"`
	Grants     bool `json:"grants,omitempty"`
	Compares   bool `json:"compares,omitempty"`
	ParksReads bool `json:"parks_reads,omitempty"`
}

var ownCompatState = compatState{Views: true, Outcomes: true, Paces: true, Grants: true, Compares: true, ParksReads: true}

// headroom is Room.Headroom. A host of 173fc03f announces none, and lets a command take a seventh of its room.
func (s *State) headroom() int64 { return cmp.Or(s.Headroom, s.Limit/7) }

// compatTier is part of a Tier. Without Known, a primary of 173fc03f that has a tier refuses the subscription.
type compatTier struct {
	Known     bool `json:"known,omitempty"`
	Positions bool `json:"positions,omitempty"` // it calls LogPosition as the primary, which 173fc03f does not
}

var ownCompatTier = compatTier{Known: true, Positions: true}

// PrimaryLogsNoPosition reports whether this member follows a primary of 173fc03f.
func (r *MemberList) PrimaryLogsNoPosition() bool {
	r.core.mu.Lock()
	defer r.core.mu.Unlock()
	return r.primary != nil && !r.core.leading.Load() && !r.primary.state.Tier.Positions
}

// compatSubscribe is part of a subscription. Without Echoes, a primary of 173fc03f sends a follower's values back to it.
type compatSubscribe struct {
	ValueRefs bool `json:"echoes,omitempty"`
}

var ownCompatSubscribe = compatSubscribe{ValueRefs: true}

// IsTooOld reports whether a hello is from a build before 173fc03f, which takes no part in the order. The protocol
// number cannot tell, as 7ef80dee has the same. But those builds do not name their host in a hello.
func (s *State) IsTooOld() bool { return s.Host == 0 }

// A host of 7ef80dee gets no vote, lease, log or answer. It may be on the list of hosts, though, and each side would
// take mere silence for a failure and go on alone. So the two still compare their views, and one side waits:
//
//   - If this host has the later view, or is a current copy, it keeps sending its view. The old host then knows
//     whether it is outdated, and takes over from no host that it hears.
//   - Otherwise this host stays silent, so that the old hosts can go on, and does not take over by itself.

// An oldHost is what a member of 7ef80dee has last said on its link.
type oldHost struct {
	view  *view.View
	sent  view.Time // 0 before its first heartbeat, and for the members of all other builds
	leads bool
}

// ReceiveFromOld takes a message of a member that is too old, and drops all but the heartbeats of 7ef80dee. It does not
// keep the message.
func (o *Replicator) ReceiveFromOld(from cache.NodeID, message string) {
	if message == "" || message[0] != stateMessage {
		return
	}
	var h heartbeat
	err := json.Unmarshal([]byte(message[1:]), &h)
	if err != nil || h.Rules == nil || h.Rules.View.Check() != nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.MemberList.members[from]
	if m == nil || m.link == nil {
		return
	}
	m.old = oldHost{view: cmp.Or(h.Rules.View, m.old.view), sent: h.Rules.Sent, leads: h.EpochNumber != 0}
	m.host, m.witness = h.Rules.ID, h.Rules.Witness // its role still limits what the other protocols tell it
	o.passRole(m)
	o.wake()
}

// reconcileOldHosts precedes each step of the rules.
func (v *Views) reconcileOldHosts(now time.Time) {
	for _, m := range v.memberList.members {
		if m.link == nil || m.old.sent == 0 {
			continue
		}
		prevails := v.prevailsOver(m.old)
		if !prevails && v.core.runsRules() {
			v.machine.RefusedHost(v.now(), m.host)
		}
		if now.Sub(m.heartbeatSentAt) >= v.core.config.Silence/beatsPerSilence && m.link.Idle() {
			m.link.Send(v.heartbeatForOld(m.old, prevails), true)
			m.heartbeatSentAt = now
		}
	}
}

// refusal is the reason for a wait beside a member that is too old, or "". The status of that member shows it too.
func (r *MemberList) refusal() string {
	if r.core.config.Refusal == nil || r.primaryName() != "" {
		return ""
	}
	return r.core.config.Refusal()
}

// prevailsOver reports whether the old host is the one that has to wait.
func (v *Views) prevailsOver(old oldHost) bool {
	own := v.core.View()
	switch {
	case own == nil, old.view == nil, v.core.IsLight():
		return false
	case old.view.Precedes(own):
		return true
	}
	return own.IsCurrent(v.core.config.Node) && !old.leads && own.IsRelated(old.view) && old.view.Number <= own.Number
}

// heartbeatForOld never names this host as the primary, since the receiver would send requests that get no answer.
// Without the view it only keeps the receiver from ending a silent link.
func (v *Views) heartbeatForOld(old oldHost, withView bool) []byte {
	h := heartbeat{State: State{compatState: ownCompatState, InView: v.core.HasViews()}}
	if withView {
		position, _ := v.core.log.Position()
		status := view.Status{Identity: v.identity(v.core.self), View: v.core.View(), Stopping: true} // no one counts on a host that stops
		h.Rules = &view.Heartbeat{Status: status, Position: position, Sent: v.now(), Ack: old.sent, Echo: old.sent}
	}
	text, _ := json.Marshal(&h) // none of its types can fail
	return append([]byte{stateMessage}, text...)
}
