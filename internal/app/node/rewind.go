// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/cluster/clock"
	"lateral/internal/storage/collection"
)

// A node whose clock was ahead has given versions that win over all writes until that time has
// come, so members refuse it for as long. Once its clock is right again it replaces these
// versions: what it wrote meanwhile is written again now, and it joins as a new member, as
// what it has told of the times of its writes no longer holds.

// rewindMargin is added to MaxClockSkew: stamps that are ahead by less are those of a member
// whose clock is, or are accepted soon.
const rewindMargin = 1500 * time.Millisecond

// maxStampLead is by how much stamps have to be ahead for members to refuse this node, 0 if no
// endpoint checks it.
func (n *Node) maxStampLead() (d time.Duration) {
	for _, e := range n.endpoints {
		if s := e.c.MaxClockSkew; s > 0 && (d == 0 || s+rewindMargin < d) {
			d = s + rewindMargin
		}
	}
	return d
}

// mayRewind reports whether stamps are too far ahead of a clock that is known to be right. Those of the order's log
// stay as they are, so the clock cannot go back behind them.
func (n *Node) mayRewind(now, by int64) bool {
	if o := n.Replicator(); o != nil && o.HasViews() && (o.Acts() || n.dbs.Newest.Load()-now > clock.MaxDifference.Milliseconds()) {
		return false
	}
	if n.local.Time.IsDetached() {
		return by > max(n.maxStampLead(), rewindMargin).Milliseconds()
	}
	far := n.maxStampLead()
	return far != 0 && by > far.Milliseconds() && slices.ContainsFunc(n.endpoints, func(e *endpoint) bool { return e.mesh.ClockAgreed() })
}

// rewind replaces the stamps that are ahead, if it may.
func (n *Node) rewind() {
	n.rewinding.Lock()
	defer n.rewinding.Unlock()
	now := n.local.Now()
	by := n.local.Clock.Ahead(now)
	if !n.mayRewind(now, by) {
		return
	}
	if n.local.Time.IsDetached() && n.isAllOrdered() { // the mesh has nothing to withdraw
		n.restartStamps(now)
		return
	}
	limit, count := cache.StampAt(now, 0).Time, 0
	for _, m := range n.regions.memoryEngines() {
		m.Region.Built().RecordStable()
	}
	for _, e := range n.endpoints {
		e.mesh.WithdrawStable(limit)
	}
	taken := map[*memoryEngine][]cache.Element{}
	take := func() {
		for _, m := range n.regions.memoryEngines() {
			if m.followsViewLog() {
				continue
			}
			els := m.Region.TakeAfter(limit)
			taken[m] = append(taken[m], els...)
			count += len(els)
		}
	}
	take()
	// Stamps from now on are those of what was taken out, and later ones of what is written next.
	n.restartStamps(now + int64(2+2*count>>16))
	take() // what was written until then
	at := cache.StampAt(now, n.local.Clock.Node)
	for m, els := range taken {
		n.rewrite(m, els, now, &at)
	}
	n.local.Log.Warn("the clock was ahead and has been corrected: writes of that period get new versions", "ahead", time.Duration(by)*time.Millisecond, "elements", count)
	for _, e := range n.endpoints {
		e.mesh.Rejoin(limit)
	}
}

func (n *Node) isAllOrdered() bool {
	return !slices.ContainsFunc(n.regions.memoryEngines(), func(m *memoryEngine) bool { return m.replicator == nil })
}

func (n *Node) restartStamps(now int64) {
	n.local.Clock.Restart(now)
	if o := n.Replicator(); o != nil && o.HasViews() {
		n.local.Clock.Reached(n.dbs.Newest.Load() + 1)
	}
}

// rewrite puts back what was taken out of a region, with the stamps that follow at.
func (n *Node) rewrite(m *memoryEngine, els []cache.Element, now int64, at *cache.Stamp) {
	if m.Mode().Invalidated() {
		return // it is loaded again
	}
	for _, e := range els {
		at.Time++
		if e.Value.Form == cache.FormHash {
			if h, err := fields.Decode(e.Value.Bytes, e.Stamp); err == nil {
				h.Renew()
				e.Value = h.Value()
			}
		}
		if c, ok := e.Value.Held.(*collection.Collection); ok {
			e.Value = c.Copy().Commit(collection.Empty(c.Kind()), *at, 0).Collect().Value()
		}
		if e.Attr != nil && (e.Attr.LifeFrom != 0 || !e.Attr.Written.IsZero()) {
			a := *e.Attr
			a.LifeFrom, a.Written = 0, cache.Stamp{}
			e.Attr = &a
		}
		m.Apply(now, cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: *at, Accessed: min(e.Accessed, now), State: e.State})
	}
	if len(els) > 0 && m.persists {
		n.persistence.store.Compact() // the log has range tombstones with the later stamps
	}
	if len(els) > 0 {
		m.cached.WipeDisks() // they would keep the later stamps
	}
}
