// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"lateral/internal/order/view"
)

// Beside hosts of c582e3b their election runs. Its primary founds the first view when the last of them is upgraded.
type compat struct {
	old      map[string]bool // by name: its last process was of that release
	merged   bool            // the data has met that of another host without a view
	founding bool            // the writes have been stopped for the first view
}

func (c *compat) linked(name string, hello *State) {
	if c.old == nil {
		c.old = map[string]bool{}
	}
	delete(c.old, name)
	if !hello.Views {
		c.old[name] = true
	}
	c.merged = c.merged || !hello.InView
}

func (o *Order) awaitsUpgrade() bool {
	return o.views.machine == nil || o.state.Compat || o.best(func(m *member) bool { return m.votes() && m.state.Compat }) != nil
}

func (o *Order) hasOldPrimary() bool {
	return o.state.Claim != 0 || o.best(func(m *member) bool { return m.claims() && !m.state.InView }) != nil
}

// beforeViews completes the input of a member without a view.
func (o *Order) beforeViews(in *view.Input) {
	o.state.Compat = len(o.compat.old) > 0 || o.host.AwaitsFiles()
	unheard := o.best(func(m *member) bool { return m.votes() && m.received.Sent == 0 }) != nil
	in.Position = view.Position{Writes: uint64(o.host.Copy.Keys())}
	in.Unshared = !o.compat.merged
	in.Loaded = o.state.Fitness.serves() && !unheard
	in.Idle = in.Idle && len(o.commits) == 0
	switch {
	case o.awaitsUpgrade() || o.host.Witness:
	case o.hasOldPrimary():
		in.Founder = o.state.Served
	default:
		in.Founder = o.host.MayFound()
	}
	o.compat.founding = (in.Founder && in.Loaded) || in.Takeover
}

// reviewCompat is the review of a member without a view.
func (o *Order) reviewCompat(now time.Time) {
	elects := o.awaitsUpgrade() || o.hasOldPrimary()
	o.reviewLost(now)
	if o.compat.founding {
		o.endTerm()
	} else if elects {
		o.elect(now)
	}
	o.reviewVacancy(now)
	if elects { // the mesh holds clients back
		o.views.lease.Store(int64(view.Never))
	}
}

// endCompat is called before the first view is in force. Its founder has all that was answered.
func (o *Order) endCompat(then *callbacks) {
	o.views.lease.Store(0)
	o.config.ViewsBegin()
	o.endTerm()
	o.deliverAll(then)
	if len(o.commits) > 0 || o.writers.Load() > 0 {
		o.doubts.Add(1)
	}
	s := &o.state
	*s = State{Views: true, InView: true, Watches: s.Watches, Script: s.Script, Busy: s.Busy, Kills: s.Kills, Killed: s.Killed}
	o.lacking.Store(nil)
	o.stable.Store(KeepNothing)
	o.ticks.reached.Store(0)
	o.deferring = time.Time{}
	for _, m := range o.members {
		m.led, m.tick = false, Tick{}
	}
}
