// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/json"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication/view"
)

// compatState holds the fields of a State from which released builds learn what a peer supports.
// Release 173fc03f does not use a feature with a peer that omits its field. This build sends the
// fields for the features that it supports, and distinguishes builds by State.IsTooOld and the last three fields.
type compatState struct {
	Views        bool `json:"views,omitempty"` // false only from release c582e3b
	Outcomes     bool `json:"outcomes,omitempty"`
	Paces        bool `json:"paces,omitempty"`
	Grants       bool `json:"grants,omitempty"`
	Compares     bool `json:"compares,omitempty"`
	ParksReads   bool `json:"parks_reads,omitempty"`
	Functions    bool `json:"functions,omitempty"`     // false up to release ac8f50ed
	KnowsArbiter bool `json:"knows_arbiter,omitempty"` // false up to release ac8f50ed
	Redis88      bool `json:"redis88,omitempty"`       // false up to release a7161a0a
}

var ownCompatState = compatState{Views: true, Outcomes: true, Paces: true, Grants: true, Compares: true, ParksReads: true, Functions: true, KnowsArbiter: true, Redis88: true}

// HostWithoutRedis88 returns the name of a connected host whose release lacks INCREX, XNACK and the
// other additions of Redis 8.8, or "". Witnesses do not count. It takes no lock.
func (r *MemberList) HostWithoutRedis88() string {
	name, _ := r.withoutRedis88.Load().(string)
	return name
}

// reconcileReleases updates the result of HostWithoutRedis88. The caller holds core.mu.
func (r *MemberList) reconcileReleases() {
	name := r.connectedHostNameLocked(func(m *member) bool { return !m.witness && !m.state.Redis88 })
	if name != r.HostWithoutRedis88() {
		r.withoutRedis88.Store(name)
	}
}

// HostWithoutFunctions returns the name of a connected host whose release knows neither function
// libraries nor ACL rules for databases, or "". Witnesses do not count, because they serve no clients.
func (r *MemberList) HostWithoutFunctions() string {
	return r.connectedHostName(func(m *member) bool { return !m.witness && !m.state.Functions })
}

// PrimaryWithoutFunctions returns the name of the primary if its release knows neither function
// libraries nor SWAPDB, or "".
func (r *MemberList) PrimaryWithoutFunctions() string {
	return r.connectedHostName(func(m *member) bool { return m == r.primary && !m.state.Functions })
}

// HostWithoutArbiter returns the name of a connected host whose release does not know the arbiter, or "".
func (r *MemberList) HostWithoutArbiter() string {
	return r.connectedHostName(func(m *member) bool { return !m.state.KnowsArbiter })
}

func (r *MemberList) connectedHostName(matches func(*member) bool) string {
	r.core.mu.Lock()
	defer r.core.mu.Unlock()
	return r.connectedHostNameLocked(matches)
}

func (r *MemberList) connectedHostNameLocked(matches func(*member) bool) string {
	m := r.find(func(m *member) bool { return m.participates() && matches(m) })
	if m == nil {
		return ""
	}
	return cmp.Or(m.received.Name, m.peer.Name())
}

// headroom returns the member's Room.Headroom. Release 173fc03f does not announce it, and lets a
// command use a seventh of the memory limit.
func (s *State) headroom() int64 { return cmp.Or(s.Headroom, s.Limit/7) }

// compatTier holds the compatibility fields of a Tier. A primary of release 173fc03f that has a
// tier refuses the subscription unless Known is set.
type compatTier struct {
	Known bool `json:"known,omitempty"`
	// Positions means that the host, as the primary, logs how much of the data the backing tier has
	// stored (Executor.LogPosition). Release 173fc03f does not.
	Positions bool `json:"positions,omitempty"`
}

var ownCompatTier = compatTier{Known: true, Positions: true}

// PrimaryLogsNoPosition reports whether this host follows a primary of release 173fc03f, which does
// not log the position of the backing tier.
func (r *MemberList) PrimaryLogsNoPosition() bool {
	r.core.mu.Lock()
	defer r.core.mu.Unlock()
	return r.primary != nil && !r.core.leading.Load() && !r.primary.state.Tier.Positions
}

// compatSubscribe holds the compatibility field of a subscribeRequest. The field tells a primary of
// release 173fc03f that it need not send a replica the values that came from that replica.
type compatSubscribe struct {
	ValueRefs bool `json:"echoes,omitempty"`
}

var ownCompatSubscribe = compatSubscribe{ValueRefs: true}

// IsTooOld reports whether a hello comes from a build before release 173fc03f, which cannot take
// part in replication. The protocol number does not show this, because release 7ef80dee has the
// same number. However, the older builds send no host ID in their hello.
func (s *State) IsTooOld() bool { return s.Host == 0 }

// A host that runs release 7ef80dee gets no votes, leases, log records or replies. But it may be in
// the host list, and if each side heard nothing from the other, both would assume a failure and
// serve alone. So the two sides still compare their views, and one side waits:
//
//   - If this host has the later view, or is in sync, it keeps sending its view. The old host can
//     then see whether it is outdated, and does not take over from a host that it hears.
//   - Otherwise this host withholds its view, so that the old hosts can keep serving, and does not
//     take over automatically.

// An oldHost holds the last heartbeat data from a member that runs release 7ef80dee.
type oldHost struct {
	view  *view.View
	sent  view.Time // 0 before the first heartbeat, and for members that run any other build
	leads bool
}

// ReceiveFromOld handles a message from a member that is too old to take part. It drops everything
// except the heartbeats of release 7ef80dee, and does not retain the message.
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
	// The member's role still limits what the other protocols send to it.
	m.host, m.witness = h.Rules.ID, h.Rules.Witness
	o.passRole(m)
	o.wake()
}

// reconcileOldHosts sends heartbeats to the members that run release 7ef80dee, and blocks a
// takeover while one of them may be serving. It runs before each step of the view state machine.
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

// refusal returns a message if there is no primary and a linked member is too old to take part, and
// otherwise "". The status of that member shows the same message.
func (r *MemberList) refusal() string {
	if r.core.config.Refusal == nil || r.primaryName() != "" {
		return ""
	}
	return r.core.config.Refusal()
}

// prevailsOver reports whether this host may serve, so that a host running release 7ef80dee has to
// wait.
func (v *Views) prevailsOver(old oldHost) bool {
	own := v.core.View()
	switch {
	case own == nil, old.view == nil, v.core.IsLight():
		return false
	case old.view.Precedes(own):
		return true
	}
	return own.IsInSync(v.core.config.Node) && !old.leads && own.IsRelated(old.view) && old.view.Number <= own.Number
}

// heartbeatForOld returns a heartbeat for a member that runs release 7ef80dee. It never announces
// this host as the active primary, because the receiver would then send requests that get no reply.
// Without the view, the heartbeat only keeps the receiver from closing the link as silent.
func (v *Views) heartbeatForOld(old oldHost, withView bool) []byte {
	h := heartbeat{State: State{compatState: ownCompatState, InView: v.core.HasView()}}
	if withView {
		position, _ := v.core.log.Position()
		// Claim to be stopping, because the receiver does not rely on a stopping host.
		status := view.Status{Identity: v.identity(v.core.self), View: v.core.View(), Stopping: true}
		h.Rules = &view.Heartbeat{Status: status, Position: position, Sent: v.now(), Ack: old.sent, Echo: old.sent}
	}
	text, _ := json.Marshal(&h) // marshaling these types cannot fail
	return append([]byte{stateMessage}, text...)
}
