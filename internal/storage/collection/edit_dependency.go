// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// A Dependency describes how an edit depends on the previous contents of the collection, as an
// increment or a pop does. A replicated region uses it to detect that a peer has made a conflicting
// edit concurrently.
type Dependency struct {
	Kind cache.Dependency

	// Member and Read are meaningful only if Kind is cache.Increments. Otherwise Member is 0.
	Member uint32      // MemberID of the incremented member
	Read   cache.Stamp // stamp of the value that was incremented; zero if there was none
}

// MemberID returns a nonzero hash that identifies a member without storing its name.
func MemberID(name string) uint32 { return uint32(xxh3.HashString(name)) | 1 }

// Dependency returns the dependency created by the edit's last Increment, pop or push.
func (e *Edit) Dependency() Dependency {
	return Dependency{e.depends, e.incrementedID, e.incrementedFrom}
}

// Increment sets a member to a value that was computed from its old value, and records that
// dependency. A hash field keeps its TTL.
func (e *Edit) Increment(name, value string) {
	e.Rewrite(name, value)
	e.depends = cache.Increments
	if !e.plain {
		e.incrementedID, e.incrementedFrom = MemberID(name), e.baseStamp(name)
	}
}

// baseStamp returns the stamp of the named member in the edit's base, or zero if there is no such
// member.
func (e *Edit) baseStamp(name string) cache.Stamp {
	if e.flat != nil {
		return e.flat.Stamp(name)
	}
	if m, found := e.base.find(name); found {
		return m.stamp
	}
	return cache.Stamp{}
}

// Pop removes a member that the caller has chosen by reading the collection and will return to a
// client. It records that dependency.
func (e *Edit) Pop(name string) {
	e.Remove(name)
	e.depends = cache.Pops
}

// PopMember pops m, which must be a member of the base that the edit has not changed. It returns a
// copy of m that the caller may keep.
func (e *Edit) PopMember(m Member) Member {
	e.RemoveMember(m)
	e.depends = cache.Pops
	return m.stableCopy()
}

// Written yields the name and stamp of each member written by v, which is a delta or a hash of form
// cache.FormHash. s is the stamp of the element that holds v.
func Written(v *cache.Value, s cache.Stamp) iter.Seq2[string, cache.Stamp] {
	return func(yield func(string, cache.Stamp) bool) {
		if v.Form == cache.FormHash {
			fields.Stamps(v.Bytes, s, yield)
			return
		}
		d, ok := v.Held.(*Delta)
		for i := 0; ok && i < len(d.written); i++ {
			ok = yield(d.written[i].Name, d.written[i].stamp)
		}
	}
}

// MissedPush detects a concurrent push. It looks for list items or stream entries that d adds and
// that c has never had, with a stamp time in (minTime, maxTime]. It returns the newest such stamp,
// or zero if there is none.
func (c *Collection) MissedPush(d *Delta, minTime, maxTime uint64) (missed cache.Stamp) {
	for _, m := range d.written {
		inRange := max(minTime, missed.Time) < m.stamp.Time && m.stamp.Time <= maxTime
		if inRange && m.Name != "" && !c.hasSameOrNewer(&m, false) {
			missed = m.stamp
		}
	}
	return missed
}

// MissedPop detects that two nodes have popped the same member. It looks for members that another
// node removed in d, later than the stamp time minTime, and that the given node then removed again.
// It returns the stamp of the newest such removal in d, or zero if there is none.
func (c *Collection) MissedPop(d *Delta, minTime uint64, node cache.NodeID) (missed cache.Stamp) {
	for _, m := range d.removed {
		if m.stamp.Node == node || m.stamp.Time <= max(minTime, missed.Time) {
			continue
		}
		for _, g := range c.removed {
			own, found := g.members.find(&m)
			if found && own.stamp.Node == node && m.stamp.Before(own.stamp) {
				missed = m.stamp
			}
		}
	}
	return missed
}
