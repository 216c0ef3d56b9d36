// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/fields"
)

// A Dependency says how an edit depends on the collection that it began with. A replicated region
// uses it to notice that a peer has done the same concurrently.
type Dependency struct {
	Kind cache.Dependency

	// These have a meaning only with cache.Increments; else Member is 0.
	Member uint32      // MemberID of the number
	Read   cache.Stamp // the version that was added to; zero if there was none
}

// MemberID identifies a member without keeping its name. It is never 0.
func MemberID(name string) uint32 { return uint32(xxh3.HashString(name)) | 1 }

// Dependency returns that of the last Increment, pop or push.
func (e *Edit) Dependency() Dependency {
	return Dependency{e.depends, e.incrementedID, e.incrementedFrom}
}

// Increment is Set for a value that was computed from the member's. A field keeps its lifetime.
func (e *Edit) Increment(name, value string) {
	e.Rewrite(name, value)
	e.depends = cache.Increments
	if !e.plain {
		e.incrementedID, e.incrementedFrom = MemberID(name), e.baseStamp(name)
	}
}

// baseStamp returns the version that a member has in the base, zero if it is not there.
func (e *Edit) baseStamp(name string) cache.Stamp {
	if e.flat != nil {
		return e.flat.Stamp(name)
	}
	if m, found := e.base.find(name); found {
		return m.stamp
	}
	return cache.Stamp{}
}

// Pop is Remove for a member that the caller has chosen by reading, and passes on.
func (e *Edit) Pop(name string) {
	e.Remove(name)
	e.depends = cache.Pops
}

// PopMember is Pop with the conditions of RemoveMember. It returns the member with texts that may be kept.
func (e *Edit) PopMember(m Member) Member {
	e.RemoveMember(m)
	e.depends = cache.Pops
	return m.stableCopy()
}

// Written yields the names and versions of the members of a delta or a flat hash. s is the stamp of
// its element.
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

// MissedPush returns the newest version between two times of an item that a delta adds to a list or a
// stream, and that the collection has never had. It is zero if there is none.
func (c *Collection) MissedPush(d *Delta, after, before uint64) (missed cache.Stamp) {
	for _, m := range d.written {
		inRange := max(after, missed.Time) < m.stamp.Time && m.stamp.Time <= before
		if inRange && m.Name != "" && !c.hasSameOrNewer(&m, false) {
			missed = m.stamp
		}
	}
	return missed
}

// MissedPop returns the newest removal in a delta, later than a time, of a member that a node has
// removed again after it. It is zero if there is none.
func (c *Collection) MissedPop(d *Delta, after uint64, node cache.NodeID) (missed cache.Stamp) {
	for _, m := range d.removed {
		if m.stamp.Node == node || m.stamp.Time <= max(after, missed.Time) {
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
