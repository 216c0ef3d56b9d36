// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/base/borrow"
)

// MaxBytes bounds a collection that is not plain, in which a member counts with its name, its value and 25
// bytes: it has to fit into one record on disk.
const MaxBytes = cache.MaxValue - headerSize

// An Edit is the changes that one command makes. It is the Value of a Put, and is used once,
// except with Begin. It copies the names and values that it is given.
type Edit struct {
	loans           loans            // active during Run
	base            *Collection      // an empty hash if flat is set
	flat            *fields.Hash     // the base, if that is a hash in flat form
	arena           arena            // has the texts of the changes
	plain           bool             // see SetPlain
	spans           []rangeRemoval   // the highest ranks first; they precede the changes
	result          *Collection      // see PlanPlain
	folded          *Collection      // see Fold; its members precede the changes
	replaces        bool             // then the base is empty
	clientsWaiting  bool             // see Hurry
	deferred        bool             // see Defer
	inPlace         bool             // see Begin
	declined        bool             // it has to be made from a snapshot; see Run
	timed           bool             // a change has a lifetime
	depends         cache.Dependency // with the next two the Dependency, apart so that they fill padding
	incrementedID   uint32
	incrementedFrom cache.Stamp
	planned         cache.Stamp     // see Plan
	changes         []memberChange  // at most one for each name
	index           map[string]int  // by name, into the first len(index) changes; nil while there are few
	len             int             // members of the base, with the changes
	bytes           int             // their size, with the members of spans
	ends            [2]uint64       // of a list: the last positions given out, zero before the first Push
	delta           Delta           // the result of Commit
	first           [2]memberChange // saves most edits an allocation
}

type memberChange struct {
	Member
	removed    bool
	keepsStamp bool // only the lifetime is new
}

// Edit begins changes to the collection.
func (c *Collection) Edit() *Edit {
	e := &Edit{base: c, len: c.Len(), bytes: c.bytes}
	e.changes = e.first[:0]
	return e
}

// Begin uses a zero edit, or one after End, for changes in place: to a result of Fork that no reader has seen.
func (e *Edit) Begin(c *Collection) {
	e.arena.reset()
	e.base, e.plain, e.inPlace = c, c.plain, true
	e.len, e.bytes = c.Len(), c.bytes
	if e.changes == nil {
		e.changes = e.first[:]
	}
	e.changes = e.changes[:0]
}

// End releases what a reused edit refers to. It keeps the room for a few changes.
func (e *Edit) End() {
	var kept []memberChange
	if cap(e.changes) <= 2*fewChanges {
		clear(e.changes)
		kept = e.changes[:0]
	}
	*e = Edit{arena: e.arena, changes: kept}
}

// SetPlain says that the result will be a plain collection, which spares the edit what only a merge needs.
func (e *Edit) SetPlain() { e.plain = true }

// IsPlain reports whether SetPlain was called.
func (e *Edit) IsPlain() bool { return e.plain }

// Replace begins a collection that takes the place of whatever the key holds.
func Replace(k Kind) *Edit {
	e := Empty(k).Edit()
	e.replaces = true
	return e
}

// Copy begins a replacement that has the members of the collection, with their deadlines.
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

// Expect makes room for so many changes.
func (e *Edit) Expect(changes int) { e.changes = slices.Grow(e.changes, changes) }

// Value returns the edit as the value of a Put.
func (e *Edit) Value() cache.Value { return cache.Value{Held: e, Form: cache.FormCollection} }

// Kind returns the type of the collection.
func (e *Edit) Kind() Kind { return e.base.kind }

// Replaces reports whether the edit was begun by Replace or Copy.
func (e *Edit) Replaces() bool { return e.replaces }

// Changed reports whether the edit has any changes.
func (e *Edit) Changed() bool { return len(e.changes) > 0 || len(e.spans) > 0 || e.folded != nil }

// Len counts the members, with the changes so far.
func (e *Edit) Len() int { return e.len }

// ResultSize is at least Collection.Size of the result, without tombstones.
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

// changeIndex returns the index of a member's change, or -1.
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

// Get returns the value of a member, with the changes so far.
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

// Set writes a member and reports whether it is new. It copies name and value. A field loses its
// lifetime.
func (e *Edit) Set(name, value string) (added bool) {
	added = !e.uncount(name)
	e.Put(name, value)
	return added
}

// Overwrite is Set for a member whose value Get has just returned. It does not search the base again.
func (e *Edit) Overwrite(name, old, value string) {
	e.uncountFound(name, old)
	e.Put(name, value)
}

// Put is Set for a member that Get has just missed.
func (e *Edit) Put(name, value string) {
	m := e.arena.member(name, value)
	e.len, e.bytes = e.len+1, e.bytes+e.Kind().size(&m)
	e.record(memberChange{Member: m})
}

// Add is Set for a name that neither the base nor the edit has. It searches for nothing.
func (e *Edit) Add(name, value string) { e.addKept(e.arena.member(name, value)) }

// addKept is Add for a member whose texts are in the arena.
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

// RemoveAt pops the member that has a rank in the base, which the edit must not have changed.
func (e *Edit) RemoveAt(rank int) Member {
	return e.PopMember(e.baseCollection().At(rank))
}

// RemoveMember removes a member of the base, which the edit must not have changed. Unlike Remove it
// searches for nothing.
func (e *Edit) RemoveMember(m Member) {
	e.len, e.bytes = e.len-1, e.bytes-e.Kind().size(&m)
	e.changes = append(e.changes, memberChange{Member: e.arena.member(m.Name, ""), removed: true})
}

// uncount takes a member out of len and bytes, and reports whether it is there.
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

// Commit gives the changes their stamp. onto is the collection that they will be merged into.
// Lifetimes that were set up to lifeCutoff become void. The delta is a part of the edit.
func (e *Edit) Commit(onto *Collection, s cache.Stamp, lifeCutoff uint64) *Delta {
	d := &e.delta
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
