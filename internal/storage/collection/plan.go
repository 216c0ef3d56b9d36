// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/cache"

// A region merges a delta under the lock of a shard, which a large one would hold for long. So such a
// delta is first merged into a snapshot, under no lock. That is its plan. If the collection still is
// as the snapshot was, Apply takes over the result in constant time. After a few changes the plan
// catches up (catch_up.go); otherwise Apply merges as usual.

// ManyChanges is the number of changed members above which a delta is worth a plan.
const ManyChanges = 4096

// A mergePlan is the merge of the members of a delta, done in advance.
type mergePlan struct {
	before Collection // the snapshot, with the header of the delta applied
	after  *Collection
	oldest cache.Stamp // among the members of the delta
}

// Large reports whether the delta is worth a plan.
func (d *Delta) Large() bool { return len(d.written)+len(d.removed) > ManyChanges }

// Plan merges the delta into a snapshot of its kind, for the next Apply. now is as there. The delta
// must not be used concurrently.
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
	p.after.owner = newOwner() // applyHeader may have made nodes, which before shares
	p.after.applyMembers(d, now)
	d.plan = p
}

// fits reports whether merging the members into c has the planned result. No node of a snapshot is
// changed in place, so trees with the same root are equal.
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
			return false // one of these tombstones may outdate a member
		}
	}
	young := c.removed[0].members
	return !p.addsTombstones() || young.root == nil || young == p.before.removed[0].members
}

func (p *mergePlan) addsTombstones() bool {
	return p.after.removed[0].members != p.before.removed[0].members
}

// adoptPlan takes over the result of a plan that fits.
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

// Large reports whether the edit is worth a plan.
func (e *Edit) Large() bool {
	return max(len(e.changes), e.base.Len()-e.len) > ManyChanges && e.flat == nil
}

// Plan gives the changes a stamp in advance and plans their delta. With replicated, that leaves
// tombstones and is encoded, in so many bytes. Commit keeps this stamp unless Unplan was called.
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

// Planned returns the stamp of Plan, or zero.
func (e *Edit) Planned() cache.Stamp { return e.planned }

// Unplan undoes Plan. It must be called if the key has been changed since the planned stamp.
func (e *Edit) Unplan() {
	e.planned = cache.Stamp{}
	e.delta.plan, e.delta.encoded = nil, ""
}

// keepsPlan reports whether Commit would give the delta the header that it was planned with.
func (e *Edit) keepsPlan(onto *Collection, lifeCutoff uint64) bool {
	return lifeCutoff <= e.delta.LifeCutoff() && (e.replaces || onto.header == e.base.header)
}

// Whole returns the committed delta if that stands for the whole result and is encoded, else nil.
func (e *Edit) Whole() *Delta {
	if !e.replaces || e.delta.encoded == "" {
		return nil
	}
	e.delta.whole = true
	return &e.delta
}

// IsWhole reports whether the delta is a result of Edit.Whole, and so continues no version.
func (d *Delta) IsWhole() bool { return d.whole }

// Hurry records that other clients wait for the edit, so that it defers a large change.
func (e *Edit) Hurry() { e.clientsWaiting = true }

// Defer reports whether a change of so many members is to be left out, because the edit is hurried.
// The caller of Hurry then discards the edit, and repeats it where it holds up no one.
func (e *Edit) Defer(members int) bool {
	if e.clientsWaiting && members > ManyChanges {
		e.deferred = true
	}
	return e.deferred
}

// Deferred reports whether Defer has returned true.
func (e *Edit) Deferred() bool { return e.deferred }
