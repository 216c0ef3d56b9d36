// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"lateral/internal/db/order/view"
)

// A heartbeat is the text of a state message.
type heartbeat struct {
	State
	Tick        // only of a primary that acts
	Clock int64 `json:"clock,omitempty"` // of a primary: ms since 1970
	// Rules leaves out a view that the link has carried already.
	Rules *view.Heartbeat `json:"rules,omitempty"`
}

// announce sends the state where it is news, or is due as a heartbeat. stepped says that the machine
// has not changed since its result was put in force.
func (o *Order) announce(now time.Time, stepped bool) {
	changed := o.state != o.announced
	o.announced = o.state
	ticked := false
	for _, m := range o.members {
		if !m.votes() {
			continue
		}
		due := changed || m.beaten.IsZero() || (now.Sub(m.beaten) >= o.config.Silence/beatsPerSilence && o.beatsFor(m) && m.link.Idle())
		var rules *view.Heartbeat
		if stepped {
			rules = o.rulesFor(m, due)
		}
		if !due && rules == nil {
			continue
		}
		if o.Acts() && !ticked {
			o.renewTick(now)
			ticked = true
		}
		m.link.Send(o.heartbeat(rules), true)
		if stepped {
			m.beaten = now
		}
	}
}

// beatsFor reports whether a member gets heartbeats without news. Followers without a vote need none of each other.
func (o *Order) beatsFor(m *member) bool {
	v := o.View()
	switch {
	case !m.watched.IsZero():
		return true
	case !o.vacant.IsZero(), m.received.View.ID() != v.ID():
		return true
	}
	return v.Host(m.received.ID).Votes && v.Host(o.views.self).Votes
}

// rulesFor returns the machine's heartbeat for a member, or nil if none is due.
func (o *Order) rulesFor(m *member, due bool) *view.Heartbeat {
	h, last := o.views.machine.Heartbeat(m.process), m.sent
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

func (o *Order) heartbeat(rules *view.Heartbeat) []byte {
	h := heartbeat{State: o.state, Rules: rules}
	if h.Acting {
		h.Tick = o.ticks.own
	}
	if o.leading.Load() {
		h.Clock = o.config.Now().UnixMilli()
	}
	text, _ := json.Marshal(&h) // none of its types can fail
	return append([]byte{stateMessage}, text...)
}

func (o *Order) receiveHeartbeat(m *member, text string, then *callbacks) error {
	var h heartbeat
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return errMessage
	}
	o.takeState(m, h.State)
	o.receiveTick(m, h.Tick)
	o.reviewScripts(then)
	m.clock, m.clockAt = h.Clock, time.Now()
	rules, v := h.Rules, &o.views
	if rules == nil {
		return nil
	}
	if rules.Process != m.process || rules.ID == 0 || rules.ID > view.MaxHostID || cmp.Or(rules.View.Check(), rules.Proposal.Check()) != nil {
		return errMessage
	}
	rules.View = cmp.Or(rules.View, m.received.View)
	answer := v.machine.Receive(v.now(), *rules, m.addrs)
	m.unanswered = m.unanswered || answer
	if answer || isNews(rules, &m.received) || !o.Current() {
		o.wake()
	}
	m.received = *rules
	o.noteRoundTrip(m, v.clock.last-rules.Ack)
	return nil
}
