// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// MaxBytes is the maximum size of a collection in a cache region, where it has to fit into one
// record on disk. Each member counts as its name and value plus 25 bytes.
const MaxBytes = cache.MaxValue - headerSize

// An Edit records the changes that one command makes to a base collection. It is passed as the
// Value of a Put. An Edit is used only once, unless it is reset with End and Begin. It copies the
// names and values that it is given.
type Edit struct {
	loans loans        // tracks strings lent to the callback of Run, in race builds
	base  *Collection  // the collection being changed; an empty hash if flat is set
	flat  *fields.Hash // the hash being changed, if it is stored as a single string (flat.go)
	arena arena        // holds the names and values of the changes
	plain bool         // the result will have no member versions, as in a database
	// removals of whole ranges, sorted by descending rank; applied before changes
	spans          []rangeRemoval
	result         *Collection // the result that PlanPlain computed in advance, or nil
	folded         *Collection // members that Fold has moved out of changes; they precede changes
	replaces       bool        // the edit replaces the key, and base is empty
	clientsWaiting bool        // large changes should be deferred; see SetClientsWaiting
	deferred       bool        // a large change was skipped; see Defer
	inPlace        bool        // the edit will modify base itself; see Begin
	declined       bool        // the edit cannot be made in place, and needs a snapshot; see Run
	timed          bool        // some change sets or removes a TTL
	// This field and the next two make up the Dependency. They are separate fields so that they
	// fill the struct's padding.
	depends         cache.Dependency
	incrementedID   uint32
	incrementedFrom cache.Stamp
	planned         cache.Stamp    // the stamp that was passed to Plan, or zero
	changes         []memberChange // at most one per name
	// index maps names to positions in changes, and covers the first len(index) changes. It is nil
	// while there are few changes.
	index map[string]int
	len   int // number of members once the changes are applied
	// size of the resulting members; those removed by spans are still counted
	bytes int
	// ends holds the last list position assigned at each End, or zero before the first Push there.
	ends  [2]uint64
	delta Delta           // the result of Commit
	first [2]memberChange // backing array for changes, which saves most edits an allocation
}

type memberChange struct {
	Member
	removed    bool
	keepsStamp bool // only the TTL has changed
}

// Edit returns a new Edit with c as its base.
func (c *Collection) Edit() *Edit {
	e := &Edit{base: c, len: c.Len(), bytes: c.bytes}
	e.changes = e.first[:0]
	return e
}

// Begin prepares e, which must be zero or have been reset by End, for changing c in place. c must
// be a result of Fork that no reader has seen.
func (e *Edit) Begin(c *Collection) {
	e.arena.reset()
	e.base, e.plain, e.inPlace = c, c.plain, true
	e.len, e.bytes = c.Len(), c.bytes
	if e.changes == nil {
		e.changes = e.first[:]
	}
	e.changes = e.changes[:0]
}

// End resets an edit for reuse. It drops all references, but keeps its buffers if they are small.
func (e *Edit) End() {
	var kept []memberChange
	if cap(e.changes) <= 2*fewChanges {
		clear(e.changes)
		kept = e.changes[:0]
	}
	*e = Edit{arena: e.arena, changes: kept}
}

// SetPlain declares that the result will have no member versions or tombstones, as in a database.
// The edit can then skip the work that only merging needs.
func (e *Edit) SetPlain() { e.plain = true }

// IsPlain reports whether the result will have no member versions, because SetPlain was called or
// Begin was given such a collection.
func (e *Edit) IsPlain() bool { return e.plain }

// Replace returns an Edit that builds a new collection of kind k, which will replace whatever the
// key holds.
func Replace(k Kind) *Edit {
	e := Empty(k).Edit()
	e.replaces = true
	return e
}

// Copy returns a replacing Edit (see Replace) that contains all members of c, with their TTLs.
func (c *Collection) Copy() *Edit {
	e := Replace(c.kind)
	e.changes = slices.Grow(e.changes, c.Len())
	for m := range c.members.all {
		if deadline := m.Deadline(); deadline != 0 {
			e.AddUntil(m.Name, m.Value, deadline)
		} else {
			e.Add(m.Name, m.Value)
		}
	}
	return e
}

// Expect preallocates space for the given number of changes.
func (e *Edit) Expect(changes int) { e.changes = slices.Grow(e.changes, changes) }

// Value returns the edit as the value of a Put.
func (e *Edit) Value() cache.Value { return cache.Value{Held: e, Form: cache.FormCollection} }

// Kind returns the type of the collection.
func (e *Edit) Kind() Kind { return e.base.kind }

// Replaces reports whether the edit was begun by Replace or Copy.
func (e *Edit) Replaces() bool { return e.replaces }

// Changed reports whether the edit has any changes.
func (e *Edit) Changed() bool { return len(e.changes) > 0 || len(e.spans) > 0 || e.folded != nil }

// Len returns the number of members, including the effect of the changes so far.
func (e *Edit) Len() int { return e.len }

// ResultSize returns an upper bound on Collection.Size of the result, excluding tombstones.
func (e *Edit) ResultSize() int { return headerSize + e.bytes }

// Freed returns by how many bytes the collection would shrink.
func (e *Edit) Freed() int { return e.base.bytes - e.bytes }

// TooLarge reports whether the collection would grow beyond MaxBytes.
func (e *Edit) TooLarge() bool { return e.bytes > max(MaxBytes, e.base.bytes) }

// Size returns the size of the changes.
func (e *Edit) Size() (size int) {
	if e.folded != nil {
		return e.bytes
	}
	for _, ch := range e.changes {
		size += e.Kind().size(&ch.Member)
	}
	return size
}

// Check returns cache.ErrTooLarge if the result, or the change itself, is too large.
func (e *Edit) Check() error {
	if e.Size() > MaxBytes || e.TooLarge() {
		return fmt.Errorf("%w: a %s of more than %d MiB", cache.ErrTooLarge, e.Kind(), cache.MaxValue>>20)
	}
	return nil
}

// fewChanges is the number up to which a linear search beats a map.
const fewChanges = 24

// changeIndex returns the index in e.changes of the change to the named member, or -1.
func (e *Edit) changeIndex(name string) int {
	if len(e.changes) <= fewChanges {
		for i := range e.changes {
			if e.changes[i].Name == name {
				return i
			}
		}
		return -1
	}
	if e.index == nil {
		e.index = map[string]int{}
	}
	for i := len(e.index); i < len(e.changes); i++ {
		e.index[e.changes[i].Name] = i
	}
	if i, ok := e.index[name]; ok {
		return i
	}
	return -1
}

// Get returns the value of a member, including the effect of the changes so far.
func (e *Edit) Get(name string) (value string, ok bool) {
	value, ok = e.get(name)
	if borrow.Checked {
		value = e.loans.text(value)
	}
	return value, ok
}

func (e *Edit) get(name string) (value string, ok bool) {
	i := e.changeIndex(name)
	switch {
	case i >= 0:
		return e.changes[i].Value, !e.changes[i].removed
	case e.flat != nil:
		return e.flat.Get(name)
	}
	return e.base.get(name)
}

// Set writes a member, and reports whether the member is new. A hash field loses its TTL.
func (e *Edit) Set(name, value string) (added bool) {
	added = !e.uncount(name)
	e.Put(name, value)
	return added
}

// Overwrite writes a member for which Get has just returned old. Unlike Set, it does not look up
// the old value again.
func (e *Edit) Overwrite(name, old, value string) {
	e.uncountFound(name, old)
	e.Put(name, value)
}

// Put writes a member that Get has just reported as missing. Unlike Set, it does not search the
// base.
func (e *Edit) Put(name, value string) {
	m := e.arena.member(name, value)
	e.len, e.bytes = e.len+1, e.bytes+e.Kind().size(&m)
	e.record(memberChange{Member: m})
}

// Add adds a member whose name is in neither the base nor the edit. It does no lookup at all.
func (e *Edit) Add(name, value string) { e.addKept(e.arena.member(name, value)) }

// addKept adds a new member whose name and value have already been copied into e.arena.
func (e *Edit) addKept(m Member) {
	e.len, e.bytes = e.len+1, e.bytes+e.Kind().size(&m)
	e.changes = append(e.changes, memberChange{Member: m})
}

// Remove removes a member and reports whether it was there.
func (e *Edit) Remove(name string) (found bool) {
	found = e.uncount(name)
	if found {
		e.record(memberChange{Member: e.arena.member(name, ""), removed: true})
	}
	return found
}

// RemoveAt pops and returns the member with the given rank in the base. The edit must not have
// changed that member.
func (e *Edit) RemoveAt(rank int) Member {
	return e.PopMember(e.baseCollection().At(rank))
}

// RemoveMember removes m, which must be a member of the base that the edit has not changed. Unlike
// Remove, it does no lookup.
func (e *Edit) RemoveMember(m Member) {
	e.len, e.bytes = e.len-1, e.bytes-e.Kind().size(&m)
	e.changes = append(e.changes, memberChange{Member: e.arena.member(m.Name, ""), removed: true})
}

// uncount subtracts the named member from e.len and e.bytes, and reports whether the member exists.
func (e *Edit) uncount(name string) (found bool) {
	old, found := e.get(name)
	if found {
		e.uncountFound(name, old)
	}
	return found
}

func (e *Edit) uncountFound(name, value string) {
	e.len, e.bytes = e.len-1, e.bytes-e.Kind().size(&Member{Name: name, Value: value})
	if e.ttl(name) != (ttl{}) {
		e.bytes -= ttlOverhead
	}
}

func (e *Edit) record(ch memberChange) {
	if i := e.changeIndex(ch.Name); i >= 0 {
		e.changes[i] = ch
	} else {
		e.changes = append(e.changes, ch)
	}
}

// Commit gives the changes the stamp s, and returns them as a delta for merging into the collection
// onto. If the key's TTL was set at or before the stamp time lifeCutoff, merging the delta cancels
// that TTL. The delta is stored inside the edit.
func (e *Edit) Commit(onto *Collection, s cache.Stamp, lifeCutoff uint64) *Delta {
	d := &e.delta
	// Reuse the delta that Plan prepared, unless its header would be different.
	if !e.planned.IsZero() {
		if e.keepsPlan(onto, lifeCutoff) {
			return d
		}
		e.Unplan()
	}
	e.expandSpans()
	d.begin(onto.header)
	d.lifeCutoff = max(d.lifeCutoff, lifeCutoff)
	if e.replaces {
		// Remove the old members with a range tombstone just before s.
		d.cleared = cache.Stamp{Time: s.Time - 1, Node: 1<<64 - 1}
	}
	if e.replaces || onto.Len() == 0 {
		d.born = s
	}
	for _, ch := range e.changes {
		if !ch.keepsStamp {
			ch.setStamp(s)
		}
		if ch.timed() {
			ch.expiry.set = s.Time
		}
		d.add(ch.Member, ch.removed)
	}
	return d
}
