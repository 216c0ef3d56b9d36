// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/nodeenv"
)

// If a node's clock was ahead, its writes have stamps in the future. They would win over all other
// writes until that time, so its peers refuse the node until then. Once its clock is correct again,
// the node rewinds: it rewrites the affected elements with current stamps. It then joins as a new
// member, because what it told its peers about the times of its writes is no longer true.

// rewindMargin is added to MaxClockSkew to decide whether stamps are too far in the future. Stamps
// that are ahead by less than the sum are left alone: either they come from a member whose clock is
// slightly ahead, or time will soon catch up with them.
const rewindMargin = 1500 * time.Millisecond

// maxStampLead returns how far stamps must be ahead for members to refuse this node, or 0 if no
// endpoint checks clock skew.
func (n *Node) maxStampLead() (d time.Duration) {
	for _, e := range n.endpoints {
		if s := e.c.MaxClockSkew; s > 0 && (d == 0 || s+rewindMargin < d) {
			d = s + rewindMargin
		}
	}
	return d
}

// mayRewind reports whether this node should replace stamps that are aheadMillis in the future.
// That requires that they are too far ahead, and that the clock is known to be correct.
//
// Stamps in the replication log are never rewritten. So the active primary does not rewind, and
// neither does a host whose databases hold stamps that are far in the future.
func (n *Node) mayRewind(now, aheadMillis int64) bool {
	if o := n.Replicator(); o != nil && o.HasView() && (o.IsActivePrimary() || n.dbs.Newest.Load()-now > nodeenv.MaxClockDifference.Milliseconds()) {
		return false
	}
	if n.local.Time.IsDetached() {
		return aheadMillis > max(n.maxStampLead(), rewindMargin).Milliseconds()
	}
	far := n.maxStampLead()
	return far != 0 && aheadMillis > far.Milliseconds() && slices.ContainsFunc(n.endpoints, func(e *endpoint) bool { return e.mesh.ClockAgreed() })
}

// rewind replaces the stamps that are in the future, if mayRewind allows it.
func (n *Node) rewind() {
	n.rewinding.Lock()
	defer n.rewinding.Unlock()
	now := n.local.Now()
	by := n.local.Clock.Ahead(now)
	if !n.mayRewind(now, by) {
		return
	}
	// Databases keep their stamps. If the node has no other regions, it only needs to reset the
	// clock that assigns new stamps.
	if n.local.Time.IsDetached() && n.isAllOrdered() {
		n.restartStamps(now)
		return
	}
	limit, count := cache.StampAt(now, 0).Time, 0
	// The stable time (up to which every member has all changes) may be in the future too, and is
	// withdrawn below. First let each region save the state that it derives from that time.
	for _, m := range n.regions.all() {
		m.Replica.Layer().RecordStable()
	}
	for _, e := range n.endpoints {
		e.mesh.WithdrawStable(limit)
	}
	// Take the elements with future stamps out of their regions.
	taken := map[*Region][]cache.Element{}
	take := func() {
		for _, m := range n.regions.all() {
			if m.followsViewLog() {
				continue
			}
			els := m.Replica.TakeAfter(limit)
			taken[m] = append(taken[m], els...)
			count += len(els)
		}
	}
	take()
	// Restart the clock slightly after now. That reserves a range of stamps for the elements that
	// were taken out, so that new writes get later stamps.
	n.restartStamps(now + int64(2+2*count>>16))
	// collect the elements written between the first take and the clock's restart
	take()
	at := cache.StampAt(now, n.local.Clock.Node)
	for m, els := range taken {
		m.Replica.Restamp(els, now, &at)
	}
	n.local.Log.Warn("the clock was ahead and has been corrected: writes from that period get new versions", "ahead", time.Duration(by)*time.Millisecond, "elements", count)
	for _, e := range n.endpoints {
		e.mesh.Rejoin(limit)
	}
}

func (n *Node) isAllOrdered() bool {
	return !slices.ContainsFunc(n.regions.all(), func(m *Region) bool { return m.Replicator == nil })
}

// restartStamps moves the clock that assigns stamps back to the given time, in ms. The clock stays
// ahead of the newest stamp in any database.
func (n *Node) restartStamps(now int64) {
	n.local.Clock.Restart(now)
	if o := n.Replicator(); o != nil && o.HasView() {
		n.local.Clock.Reached(n.dbs.Newest.Load() + 1)
	}
}
