// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
)

// A member announces a script that holds its gate for long. Heartbeats need no gate, so they go on, and
// carry the request to end it.

// ErrBusy ends a call that has had no effect, because a script of the primary has passed the threshold.
var ErrBusy = fmt.Errorf("%w: the primary is busy running a script", cache.ErrLoading)

// PrimaryBusy reports whether that is so, and the primary is another member.
func (o *Order) PrimaryBusy() bool { return o.busy.Load() }

// HoldChanged is called when the gate has got or lost a Hold, or that has become busy. Other members learn
// of it before any later reply.
func (o *Order) HoldChanged() {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	h := o.gate.Hold()
	o.state.Script, o.state.Busy = 0, h.Busy()
	if h != nil {
		o.state.Script = h.ID
	}
	o.reviewScripts(&then)
	o.announce(time.Now(), false)
}

// busyMember names the member whose script makes this one refuse commands, or returns "".
func (o *Order) busyMember() string {
	switch {
	case o.state.Busy:
		return o.config.Name
	case o.busy.Load():
		return "the primary"
	}
	return ""
}

// A kill is a request to end the script of another member.
type kill struct {
	member *member
	script uint64
	result chan bool // has room for one
}

// KillScript ends a long script of another member, preferably the primary's, and reports whether it has.
func (o *Order) KillScript(ctx context.Context) (killed bool, err error) {
	k := o.addKill()
	if k == nil {
		return false, nil
	}
	timeout := time.NewTimer(o.config.LinkTimeout)
	defer timeout.Stop()
	select {
	case killed = <-k.result:
		return killed, nil
	case <-ctx.Done():
		return false, context.Cause(ctx)
	case <-timeout.C:
		return false, errors.New(k.member.peer.Name() + " has not ended its script yet; send SCRIPT KILL on that host")
	}
}

func (o *Order) addKill() *kill {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(func(m *member) bool { return m.link != nil && m.state.Script != 0 })
	if m == nil {
		return nil
	}
	k := &kill{m, m.state.Script, make(chan bool, 1)}
	o.kills = append(o.kills, k)
	o.wake()
	return k
}

func (o *Order) reviewScripts(then *callbacks) {
	p := o.primary
	o.busy.Store(p != nil && p.link != nil && p.state.Busy) // first, or the command after SCRIPT KILL could be refused
	o.reviewOwnKills()
	o.obeyKills()
	if o.state.Busy {
		for _, r := range o.queue.takeRequests() {
			then.add(r.Defer)
		}
	}
	if o.busyMember() == "" {
		return
	}
	o.calls.waiting = slices.DeleteFunc(o.calls.waiting, func(c *Call) bool {
		if c.service != barrier {
			o.finish(c, nil, ErrBusy, then)
		}
		return c.service != barrier
	})
}

func (o *Order) reviewOwnKills() {
	o.kills = slices.DeleteFunc(o.kills, func(k *kill) bool {
		ended := k.member.gone || k.member.state.Script != k.script
		if ended {
			k.result <- k.member.state.Killed == k.script
		}
		return ended
	})
	o.state.Kills = 0
	if len(o.kills) > 0 {
		o.state.Kills = o.kills[len(o.kills)-1].script
	}
}

func (o *Order) obeyKills() {
	h := o.gate.Hold()
	if h == nil || o.find(func(m *member) bool { return m.state.Kills == h.ID }) == nil {
		return
	}
	killed := h.Kill()
	if killed {
		o.state.Killed = h.ID
	}
}
