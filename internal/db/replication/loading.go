// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"maps"
	"slices"

	"lateral/internal/db/replication/view"
)

// A member links while it reads its files, so that the primary can run the commands of its clients meanwhile. The rules
// begin only when it knows what its copy has. Until then it takes no part in them, as if it had not started: it sends
// heartbeats without a time, which every machine ignores, and it ignores ballots.

// Restored is what a host has found in its files.
type Restored struct {
	Mark    string // the last that the files have
	Inexact bool   // changes follow it
	Lacking bool   // keys of the files have not been restored
	Damaged bool
	Newest  uint64 // the version time of the last change, by which copies without a view are ranked
	Backlog string // what Order.WriteBacklog has written at the last stop
}

// Loading reports whether Start is still to come.
func (c *core) Loading() bool { return c.loading.Load() }

// runsRules reports whether this member takes part in the rules of package view.
func (c *core) runsRules() bool { return !c.Loading() && !c.IsLight() }

// Start starts the rules, when the files have been read. It follows Open, and Run may be running.
func (o *Replicator) Start(r Restored) {
	if o.IsLight() {
		o.loading.Store(false)
		return
	}
	position := decodeMark(r.Mark)
	position.Lacking = r.Lacking || r.Damaged
	position.Inexact = position.Inexact || r.Inexact || position.Lacking
	position.Writes = cmp.Or(position.Writes, uint64(o.host.Copy.Keys()))
	o.log.Reset(position, false)
	o.log.ReadBacklog(r.Backlog)

	o.mu.Lock()
	defer o.mu.Unlock()
	v := &o.Views
	v.damaged, v.newest, v.restored = r.Damaged, r.Newest, o.host.Copy.Keys() > 0
	v.newMachine()
	if stored := v.machine.View; stored.Epoch() != o.View().Epoch() {
		o.log.Rename(stored)
	}
	o.loading.Store(false)
	for _, id := range slices.Sorted(maps.Keys(o.MemberList.members)) {
		if m := o.MemberList.members[id]; m.link != nil && m.received.ID != 0 && !m.state.Light {
			v.machine.Receive(v.now(), m.received, m.addrs)
			m.unanswered = true
		}
	}
	o.wake()
}

// reconcileRelay takes the place of the rules while the files are read. It puts the latest view in force to which this
// host would yield with any content of its files.
func (o *Replicator) reconcileRelay() {
	for _, m := range o.MemberList.members {
		next := m.received.View
		if m.link != nil && !m.state.Light && o.Views.machine.YieldsTo(next) && next.Number > o.View().Number {
			o.view.Store(next)
		}
	}
	o.Calls.choosePrimary()
	o.Reads.renew(view.Output{}, o.MemberList.mayRelay())
}

// heartbeat returns the next for a member.
func (v *Views) heartbeat(to *member) (h view.Heartbeat) {
	if v.core.runsRules() && !to.state.Light {
		return v.machine.Heartbeat(to.process)
	}
	if v.core.runsRules() {
		h.Position, _ = v.core.log.Position()
		h.CannotVote = v.out.CannotVote // a light host needs it to tell what the cluster survives
	}
	h.Stopping = v.stopping
	h.Identity, h.View = v.identity(v.core.self), v.core.View() // a primary runs only the requests of its own epoch
	if to.state.Light {
		h.View = v.withoutLights()
	}
	return h
}

// withoutLights returns the view in force as light hosts get it. With their names, each change would cost the square of their number.
func (v *Views) withoutLights() *view.View {
	if whole := v.core.View(); whole != v.brief.of {
		v.brief.of, v.brief.view = whole, new(*whole)
		v.brief.view.Lights = nil
	}
	return v.brief.view
}

// isLoading reports whether a member is linked, and still reads its files.
func (m *member) isLoading() bool {
	return m.link != nil && m.received.ID != 0 && m.received.Sent == 0 && !m.state.Light
}
