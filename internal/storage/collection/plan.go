// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/cache"

// A region merges a delta under a shard's lock, and a large delta would hold that lock for too
// long. A large delta is therefore first merged into a snapshot of the collection, without a lock.
// The result is called a plan. If the collection is still equal to the snapshot, Apply adopts the
// planned result in constant time. If there were only a few changes, the plan is brought up to date
// (plan_catch_up.go). Otherwise Apply merges the delta as usual.

// ManyChanges is the number of changed members above which it pays to compute a merge before taking
// the shard's lock (see Delta.Plan).
const ManyChanges = 4096

// A mergePlan is the precomputed result of merging a delta's members into a snapshot.
type mergePlan struct {
	before Collection // the snapshot, with the header of the delta applied
	after  *Collection
	oldest cache.Stamp // the oldest stamp among the delta's members
}

// Large reports whether the delta has so many members that it should be merged in advance with
// Plan.
func (d *Delta) Large() bool { return len(d.written)+len(d.removed) > ManyChanges }

// Plan merges d into snapshot in advance, and stores the result in d for the next Apply. snapshot
// must be of the same kind, and is not modified. now is the current stamp time, or 0 to keep no
// tombstones. d must not be used concurrently.
func (d *Delta) Plan(snapshot *Collection, now uint64) {
	p := &mergePlan{after: snapshot.Fork(), oldest: d.Newest()}
	hasMembers := p.after.applyHeader(d)
	if !hasMembers {
		return
	}
	for m := range d.members {
		if m.stamp.Before(p.oldest) {
			p.oldest = m.stamp
		}
	}
	p.before = *p.after
	// a new owner, so that nodes shared with p.before are copied rather than modified
	p.after.owner = newOwner()
	p.after.applyMembers(d, now)
	d.plan = p
}

// fits reports whether merging the delta's members into c would give the planned result. The nodes
// of a snapshot are never modified in place, so trees with the same root are equal.
func (p *mergePlan) fits(c *Collection) bool {
	if c.members != p.before.members {
		return false
	}
	clearsNone := c.cleared.Before(p.oldest) && p.before.cleared.Before(p.oldest)
	if c.cleared != p.before.cleared && !clearsNone {
		return false
	}
	for _, g := range c.removed {
		planned := g.members == p.before.removed[0].members || g.members == p.before.removed[1].members
		if !planned && g.newest >= p.oldest.Time {
			return false // a tombstone that the plan has not seen may override one of the members
		}
	}
	young := c.removed[0].members
	return !p.addsTombstones() || young.root == nil || young == p.before.removed[0].members
}

func (p *mergePlan) addsTombstones() bool {
	return p.after.removed[0].members != p.before.removed[0].members
}

// adoptPlan replaces c's contents with the result of p, which must be valid for c.
func (c *Collection) adoptPlan(p *mergePlan, now uint64) {
	c.members, c.index = p.after.members, p.after.index
	c.bytes, c.checksum = p.after.bytes, p.after.checksum
	c.newest = max(c.newest, p.after.newest)
	c.owner = p.after.owner
	if p.addsTombstones() {
		c.removed[0] = p.after.removed[0]
		c.removed[0].until = max(c.removed[0].until, now)
	}
}

// Large reports whether the edit changes so many members that its result should be computed in
// advance with Plan.
func (e *Edit) Large() bool {
	return max(len(e.changes), e.base.Len()-e.len) > ManyChanges && e.flat == nil
}

// Plan does the work of a large edit before the key is locked. It commits the edit with the stamp
// s, and merges the resulting delta into a copy of the base. A later Commit keeps the stamp s
// unless the plan has been discarded.
//
// If replicated is set, removals leave tombstones, and Plan also encodes the delta and returns the
// length of the encoding.
func (e *Edit) Plan(s cache.Stamp, replicated bool) (encoded int) {
	d := e.Commit(e.base, s, 0)
	var now uint64
	if replicated {
		now = s.Time
		d.encoded = d.Encode()
	}
	d.Plan(e.base, now)
	e.planned = s
	return len(d.encoded)
}

// Planned returns the stamp that was passed to Plan, or zero if there is no plan.
func (e *Edit) Planned() cache.Stamp { return e.planned }

// Unplan discards the result of Plan. It must be called if the key has been changed after the
// planned stamp.
func (e *Edit) Unplan() {
	e.planned = cache.Stamp{}
	e.delta.plan, e.delta.encoded = nil, ""
}

// keepsPlan reports whether the delta that Plan prepared is still valid, because a Commit with
// these arguments would give it the same header.
func (e *Edit) keepsPlan(onto *Collection, lifeCutoff uint64) bool {
	return lifeCutoff <= e.delta.LifeCutoff() && (e.replaces || onto.header == e.base.header)
}

// Whole returns the committed delta if it describes the entire resulting collection and has already
// been encoded. Otherwise it returns nil.
func (e *Edit) Whole() *Delta {
	if !e.replaces || e.delta.encoded == "" {
		return nil
	}
	e.delta.whole = true
	return &e.delta
}

// IsWhole reports whether the delta was returned by Edit.Whole, and so does not build on an earlier
// version.
func (d *Delta) IsWhole() bool { return d.whole }

// SetClientsWaiting declares that other clients are waiting for this edit, so large changes should be deferred
// (see Defer).
func (e *Edit) SetClientsWaiting() { e.clientsWaiting = true }

// Defer reports whether the caller should skip a change to the given number of members, because the
// change is large and SetClientsWaiting was called. Once Defer has returned true, it always does.
// The edit's owner then discards it, and repeats the command where it does not block other clients.
func (e *Edit) Defer(members int) bool {
	if e.clientsWaiting && members > ManyChanges {
		e.deferred = true
	}
	return e.deferred
}

// Deferred reports whether Defer has returned true.
func (e *Edit) Deferred() bool { return e.deferred }
