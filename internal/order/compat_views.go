// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"lateral/internal/order/view"
)

// Beside hosts of c582e3b their election runs. Its primary founds the first view when the last of them is upgraded,
// and the data of all hosts has been merged.
type upgrade struct {
	restored bool // the copy has begun with keys from files
	begun    bool // this member has known of a host that may run that release
	merged   bool // it has had a link with another host without a view
	late     bool // it has met a view that was founded without it
	founding bool // the writes have been stopped for the first view
}

// upgradePatience is for how long an old host without files may be absent, and still come back with that release.
const upgradePatience = 10 * time.Minute

// noteRelease is given the hello of each link before the first view.
func (o *Order) noteRelease(linked *member, hello *State) {
	for _, m := range o.members {
		if hello.Views && m.peer.Name() == linked.peer.Name() {
			m.upgraded = true
		}
	}
	if !hello.InView {
		o.upgrade.merged = true
		return
	}
	o.upgrade.late = true
	o.views.lease.Store(0)
	o.endTerm()
}

// isOld reports whether a member runs c582e3b, or may come back with it.
func (m *member) isOld() bool {
	if !m.ordered || m.state.Views {
		return false
	}
	return m.link != nil || (!m.upgraded && time.Since(m.lostAt) < upgradePatience)
}

// isUnmerged reports whether a member may have writes that have not reached this one.
func (m *member) isUnmerged() bool {
	return m.votes() && !m.received.Witness && (!m.state.Fitness.serves() || m.claims() || m.peer.Progress().Intact < m.state.Wrote)
}

func (o *Order) awaitsUpgrade() bool {
	return o.views.machine == nil || o.state.Compat || o.best(func(m *member) bool { return m.votes() && m.state.Compat }) != nil
}

func (o *Order) hasOldPrimary() bool {
	return o.state.Claim != 0 || o.best(func(m *member) bool { return m.claims() && !m.state.InView }) != nil
}

// mayBringView reports whether a member's first heartbeat is still due. If its hello has named a view, that also holds
// between two links: when both hosts dial at once, the first link ends before the second begins.
func (o *Order) mayBringView(m *member) bool {
	if m.link != nil {
		return m.ordered && m.received.Sent == 0
	}
	return m.state.InView && time.Since(m.lostAt) < max(o.host.Patience, o.config.LinkTimeout)
}

// beforeViews completes the input of a member without a view.
func (o *Order) beforeViews(in *view.Input) {
	u := &o.upgrade
	o.state.Compat = o.best((*member).isOld) != nil || ((u.restored || u.begun) && o.host.AwaitsFiles())
	u.begun = u.begun || o.state.Compat
	unheard := o.best(o.mayBringView) != nil
	unmerged := u.begun && o.best((*member).isUnmerged) != nil
	in.Position = view.Position{Writes: uint64(o.host.Copy.Keys())}
	in.Unshared = (u.restored || o.servedClaim != 0) && (u.late || !u.merged)
	in.Loaded = o.state.Fitness.serves() && !unheard && !unmerged
	in.Idle = in.Idle && len(o.commits) == 0
	switch {
	case o.awaitsUpgrade() || o.host.Witness:
	case o.hasOldPrimary():
		in.Founder = o.state.Served
	default:
		in.Founder = o.host.MayFound() || (u.begun && !u.late)
	}
	u.founding = (in.Founder && in.Loaded) || in.Takeover
}

// reviewCompat is the review of a member without a view.
func (o *Order) reviewCompat(now time.Time) {
	elects := (o.awaitsUpgrade() || o.hasOldPrimary()) && !o.upgrade.late
	if o.host.Witness {
		o.state.Fitness = Unloaded // so that it is no candidate
	}
	o.reviewLost(now)
	if o.upgrade.founding {
		o.endTerm()
	} else if elects {
		o.elect(now)
	}
	o.reviewVacancy(now)
	lease := view.Time(0)
	if elects { // the mesh holds clients back
		lease = view.Never
	}
	o.views.lease.Store(int64(lease))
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
