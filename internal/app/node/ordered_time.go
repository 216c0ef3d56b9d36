// SPDX-License-Identifier: Apache-2.0

package node

import (
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/ops/host"
)

// timekeeping connects the sharedClock with the order, the files and the stamps.
type timekeeping struct {
	newest    atomic.Int64 // ms of the newest stamp in the ordered regions
	rewinding sync.Mutex   // held by rewind
}

// offsetNote has the offset of a detached clock in the files, in ms.
const offsetNote = "clock"

// suspensionOf returns sharedClock.suspended. A simulated host may have its own.
func suspensionOf(network Network) func() time.Duration {
	if simulated, ok := network.(interface{ Suspended() time.Duration }); ok {
		return simulated.Suspended
	}
	return host.Suspended
}

// Ahead returns by how many ms Now is ahead of the machine's clock, by which its clients state absolute times.
func (n *Node) Ahead() int64 {
	offset := n.time.Offset()
	if offset.Abs() < mesh.ClockGuard {
		return 0
	}
	return offset.Milliseconds()
}

// commonAhead is Ahead for times that clients of all hosts compare. It is 0 if another machine shows the shared clock.
func (n *Node) commonAhead() int64 {
	ahead := n.Ahead()
	if ahead != 0 && n.time.isDetached() && n.orderedEndpoint().mesh.Roster().ConfirmsClock() {
		return 0
	}
	return ahead
}

// receiveClock is mesh.Config.HeardClock. Stamps are rewound before the link lets this node become the primary.
func (n *Node) receiveClock(ms int64) {
	n.time.steady.heard(ms)
	if n.time.isDetached() {
		n.rewind()
	}
}

// followClock is order.Host.PrimaryClock.
func (e *endpoint) followClock(ms int64) {
	trip := e.mesh.Roster().LastTrip(e.order.View().Epoch().Process)
	e.n.time.follow(time.UnixMilli(ms), trip)
}

// noteOrdered is given each element that enters an ordered region. Later stamps follow it, however far ahead it is.
func (n *Node) noteOrdered(e *cache.Element) {
	stamp := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	ms, newest := stamp.UnixMilli(), &n.timekeeping.newest
	n.clock.Observe(ms, stamp)
	for was := newest.Load(); was < ms; was = newest.Load() {
		newest.CompareAndSwap(was, ms)
	}
}

// resetOrderedTime follows the clearing of the ordered regions, whose stamps may have been ahead.
func (n *Node) resetOrderedTime() {
	n.timekeeping.newest.Store(0)
	n.time.dropLead()
	n.rewind()
}

// resumeClock follows the reading of the files.
func (n *Node) resumeClock(notes map[string]string) {
	offset, err := strconv.ParseInt(notes[offsetNote], 10, 64)
	if err != nil || n.orderedEndpoint() == nil || n.time.Synced() {
		return
	}
	n.time.resume(time.Duration(offset) * time.Millisecond)
	if newest := n.timekeeping.newest.Load(); newest != 0 {
		n.time.notBefore(time.UnixMilli(newest))
	}
}
