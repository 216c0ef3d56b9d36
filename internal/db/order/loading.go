// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"lateral/internal/db/order/view"
	"maps"
	"slices"

	"lateral/cache"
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

// Start starts the rules, when the files have been read. It follows Open, and Run may be running.
func (o *Order) Start(r Restored) {
	position := decodeMark(r.Mark)
	position.Lacking = r.Lacking || r.Damaged
	position.Inexact = position.Inexact || r.Inexact || position.Lacking
	position.Writes = cmp.Or(position.Writes, uint64(o.host.Copy.Keys()))
	o.log.Reset(position, false)
	o.log.ReadBacklog(r.Backlog)

	o.mu.Lock()
	defer o.mu.Unlock()
	v := &o.views
	v.damaged, v.newest, v.restored = r.Damaged, r.Newest, o.host.Copy.Keys() > 0
	v.newMachine()
	if stored := v.machine.View; stored.Epoch() != o.View().Epoch() {
		o.log.Rename(stored)
	}
	o.loading.Store(false)
	for _, id := range slices.Sorted(maps.Keys(o.roster.members)) {
		if m := o.roster.members[id]; m.link != nil && m.received.ID != 0 {
			v.machine.Receive(v.now(), m.received, m.addrs)
			m.unanswered = true
		}
	}
	o.wake()
}

// reviewRelay takes the place of the rules while the files are read. It puts the latest view in force to which this
// host would yield with any content of its files.
func (o *Order) reviewRelay() {
	for _, m := range o.roster.members {
		next := m.received.View
		if m.link != nil && o.views.machine.YieldsTo(next) && next.Number > o.View().Number {
			o.view.Store(next)
		}
	}
	o.roster.choosePrimary()
	o.reads.renew(view.Output{}, o.roster.mayRelay())
}

// heartbeat returns the next for a process.
func (v *views) heartbeat(to cache.NodeID) (h view.Heartbeat) {
	if !v.Loading() {
		return v.machine.Heartbeat(to)
	}
	h.Identity, h.View = v.identity(v.self), v.View() // a primary runs only the requests of its own epoch
	return h
}

// isLoading reports whether a member is linked, and still reads its files.
func (m *member) isLoading() bool { return m.link != nil && m.received.ID != 0 && m.received.Sent == 0 }
