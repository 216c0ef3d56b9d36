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

// If a node's clock was ahead, its writes have stamps in the future. They would win over all other
// writes until that time, so its peers refuse the node until then. Once its clock is correct again,
// the node rewinds: it rewrites the affected elements with current stamps. It then joins as a new
// member, because what it told its peers about the times of its writes is no longer true.

// rewindMargin is added to MaxClockSkew. Stamps that are ahead by less than the sum need no rewind:
// they come from a member whose clock is slightly ahead, or will be accepted soon.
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

// mayRewind reports whether stamps, which are ahead by the given number of ms, are too far ahead of
// a clock that is known to be correct. Stamps in the replication log are never rewritten, so the
// clock cannot be moved back before them.
func (n *Node) mayRewind(now, by int64) bool {
	if o := n.Replicator(); o != nil && o.HasView() && (o.IsActivePrimary() || n.dbs.Newest.Load()-now > clock.MaxDifference.Milliseconds()) {
		return false
	}
	if n.local.Time.IsDetached() {
		return by > max(n.maxStampLead(), rewindMargin).Milliseconds()
	}
	far := n.maxStampLead()
	return far != 0 && by > far.Milliseconds() && slices.ContainsFunc(n.endpoints, func(e *endpoint) bool { return e.mesh.ClockAgreed() })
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
	// With only databases, nothing needs to be rewritten or withdrawn from the mesh.
	if n.local.Time.IsDetached() && n.isAllOrdered() {
		n.restartStamps(now)
		return
	}
	limit, count := cache.StampAt(now, 0).Time, 0
	// The stable time may be in the future too. Record what follows from it before it is withdrawn.
	for _, m := range n.regions.memoryEngines() {
		m.Region.MergeIfBuilt().RecordStable()
	}
	for _, e := range n.endpoints {
		e.mesh.WithdrawStable(limit)
	}
	// Take the elements with future stamps out of their regions.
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
	// Restart the clock slightly after now. That reserves a range of stamps for the elements that
	// were taken out, so that new writes get later stamps.
	n.restartStamps(now + int64(2+2*count>>16))
	take() // collect what was written before the clock was restarted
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

// restartStamps resets the clock that assigns stamps to now, but not to before the newest stamp in
// a database.
func (n *Node) restartStamps(now int64) {
	n.local.Clock.Restart(now)
	if o := n.Replicator(); o != nil && o.HasView() {
		n.local.Clock.Reached(n.dbs.Newest.Load() + 1)
	}
}

// rewrite puts elements that were taken out of a region back in, with consecutive stamps after at.
// It advances at.
func (n *Node) rewrite(m *memoryEngine, els []cache.Element, now int64, at *cache.Stamp) {
	if m.Mode().Invalidated() {
		return // the application loads the values again
	}
	for _, e := range els {
		at.Time++
		// Hash fields, collection members and attributes carry their own stamps, which must be
		// replaced too.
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
		n.persistence.store.Compact() // the log files contain range tombstones with future stamps
	}
	if len(els) > 0 {
		m.cached.WipeDisks() // the disk tiers would keep the future stamps
	}
}
