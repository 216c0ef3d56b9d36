// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A plain collection has no versions of members and no tombstones. Its copies are equal because they repeat the
// same operations in the same order. Where it meets a replica that merges, all its members count as written
// by its last change.
//
// Operations follow a byte for the kind. Each is a byte and its arguments; numbers are uvarints. These are stored:
// only append to this list.
const (
	opSet         = iota + 1 // name, value
	opSetUntil               // name, value, deadline
	opRemove                 // name
	opRetime                 // name, deadline or 0
	opRemoveRanks            // from, to
	opRemoveEqual            // from, to, text: see span
	opMove                   // name, rank; only in an inverse, which is never stored or sent
)

// IsPlain reports whether the collection is plain.
func (c *Collection) IsPlain() bool { return c.plain }

// makePlain precedes the first member.
func (c *Collection) makePlain() { c.plain, c.members.keepsOrder = true, c.kind == Hash }

// Restamp records the last change of a plain collection, in place.
func (c *Collection) Restamp(s cache.Stamp) { c.born, c.newest = s, s.Time }

// versionOf returns a member of the tree as a merge sees it.
func (c *Collection) versionOf(m Member) Member {
	if c.plain {
		m.setStamp(c.born)
	}
	return m
}

// versions yields all members as a merge sees them.
func (c *Collection) versions(yield func(Member) bool) {
	c.members.all(func(m Member) bool { return yield(c.versionOf(m)) })
}

// ForkPlain is Fork for Replay. It takes a pass over a collection that is not plain yet.
func (c *Collection) ForkPlain() *Collection {
	if c.plain {
		return c.Fork()
	}
	plain := Empty(c.kind).Fork()
	plain.makePlain()
	for m := range c.members.all {
		plain.put(Member{Name: m.Name, Value: m.Value, expiry: ttl{deadline: m.Deadline()}})
	}
	return plain
}

// Versioned returns the collection in the form that merges.
func (c *Collection) Versioned() *Collection {
	if !c.plain {
		return c
	}
	versioned := Empty(c.kind).Fork()
	versioned.header = c.header
	for m := range c.versions {
		versioned.put(m)
	}
	return versioned
}

// AppendOperations appends those of an edit to nothing, or to those of the edits before it.
func (e *Edit) AppendOperations(b []byte) []byte {
	if len(b) == 0 {
		b = append(b, byte(e.Kind()))
	}
	if e.folded != nil {
		for m := range e.folded.members.all {
			b = appendSet(b, &m)
		}
	}
	for _, s := range e.spans {
		b = s.append(b)
	}
	for i := range e.changes {
		switch ch := &e.changes[i]; {
		case ch.removed:
			b = valuecodec.AppendText(append(b, opRemove), ch.Name)
		case ch.keepsStamp:
			b = binary.AppendUvarint(valuecodec.AppendText(append(b, opRetime), ch.Name), uint64(ch.Deadline()))
		default:
			b = appendSet(b, &ch.Member)
		}
	}
	return b
}

func appendSet(b []byte, m *Member) []byte {
	if m.Deadline() == 0 {
		return valuecodec.AppendText(valuecodec.AppendText(append(b, opSet), m.Name), m.Value)
	}
	b = valuecodec.AppendText(valuecodec.AppendText(append(b, opSetUntil), m.Name), m.Value)
	return binary.AppendUvarint(b, uint64(m.Deadline()))
}

// Operations yields those that make the collection, in parts that exceed a limit by one member at most. A part
// is valid until the next.
func (c *Collection) Operations(limit int) iter.Seq[string] {
	return func(yield func(string) bool) {
		b := append(make([]byte, 0, min(c.Size(), limit)), byte(c.kind))
		for m := range c.members.all {
			if len(b) > limit {
				if !yield(view(b)) {
					return
				}
				b = b[:1]
			}
			b = appendSet(b, &m)
		}
		yield(view(b))
	}
}

// KindOfOperations returns the type of their collection, or None if they are malformed.
func KindOfOperations(operations string) Kind {
	return KindOf(&cache.Value{Bytes: operations, Form: cache.FormCollection})
}

// Replay carries out operations in place, on a result of ForkPlain. It keeps no part of them. After an error it
// has carried out some.
func (c *Collection) Replay(operations string) error { return c.replay(operations, true, nil) }

// ReplayPaced is Replay with a call of pause after every few operations. Leaves that grow leave ten times the size of
// their members as garbage.
func (c *Collection) ReplayPaced(operations string, pause func()) error {
	return c.replay(operations, true, pause)
}

// Salvage is Replay for a collection that has lost members. It skips removals by rank, which would hit others.
func (c *Collection) Salvage(operations string) error { return c.replay(operations, false, nil) }

func (c *Collection) replay(operations string, whole bool, pause func()) error {
	r := valuecodec.Reader{Rest: operations}
	if kind := Kind(r.Byte()); kind != c.kind {
		r.Fail("operations of another type")
	}
	c.stateWritten = false
	c.expect(len(operations))
	for done := 0; r.Rest != ""; done++ {
		if done%WarmAtOnce == 0 && c.Cold() {
			c.warmWrites(r)
		}
		if done%WarmAtOnce == WarmAtOnce-1 && pause != nil {
			pause()
		}
		switch op := r.Byte(); op {
		case opSet, opSetUntil, opRetime:
			c.replayWrite(op, &r)
		case opRemove:
			c.remove(r.Text())
		case opMove:
			c.moveForward(r.Text(), r.Uvarint())
		case opRemoveRanks, opRemoveEqual:
			if whole {
				c.removeSpan(readSpan(op, &r, c.Len()))
			} else {
				readSpan(op, &r, math.MaxInt32)
			}
		default:
			r.Fail("an unknown operation")
		}
	}
	if r.Bad != "" {
		return fmt.Errorf("%w: %s", ErrEncoding, r.Bad)
	}
	return nil
}

func (c *Collection) replayWrite(op byte, r *valuecodec.Reader) {
	m, found := Member{Name: r.Text()}, true
	if op == opRetime {
		m.Value, found = c.get(m.Name)
		m = m.stableCopy()
	} else {
		m.Value = r.Text()
	}
	if op != opSet {
		m.expiry.deadline = int64(r.Uvarint())
	}
	if !c.kind.allows(m.Value) || m.expiry.deadline >= noDeadline || (op != opSet && c.kind != Hash) {
		r.Fail("an invalid member")
	}
	if !found {
		r.Fail("a lifetime for a field that is missing")
	}
	if r.Bad == "" {
		if op != opRetime {
			c.removeIfExpired(m.Name)
		}
		c.put(m)
		c.stateWritten = c.stateWritten || m.Name == ""
	}
}

// Perform makes the changes of an edit in place, on a result of ForkPlain that has the members of its base.
func (c *Collection) Perform(e *Edit) {
	c.stateWritten = false
	for _, s := range e.spans {
		c.removeSpan(s)
	}
	for i := range e.changes {
		ch := &e.changes[i]
		if ch.removed {
			c.remove(ch.Name)
			continue
		}
		c.putOwned(Member{Name: ch.Name, Value: ch.Value, expiry: ttl{deadline: ch.Deadline()}})
		c.stateWritten = c.stateWritten || ch.Name == ""
	}
}

// expect gives the first leaf of a new collection room for about so many bytes. Else it would be copied for each
// member. The packed form leaves the excess behind.
func (c *Collection) expect(bytes int) {
	if c.Len() == 0 && c.kind != Stream {
		c.members.expected = uint16(min(bytes, maxPackedData))
	}
}

// PlanPlain does the work of Result in advance, under no lock.
func (e *Edit) PlanPlain() { e.result = e.Result(e.baseCollection()) }

// Result returns the plain collection that the edit makes of another, which stays as it is.
func (e *Edit) Result(onto *Collection) *Collection {
	if e.folded != nil {
		e.folded.Perform(e)
		return e.folded
	}
	result := e.result
	e.result = nil
	if result == nil || !onto.SameMembers(e.base) {
		result = onto.ForkPlain()
		result.expect(e.bytes)
		result.Perform(e)
	}
	return result
}

// AppendInverse appends the operations that turn the result of the edit into its base again. It gives up if the edit
// replaces or removes more than about limit bytes, or if a hash may lose its order of insertion.
func (e *Edit) AppendInverse(b []byte, limit int) (_ []byte, complete bool) {
	b = append(b, byte(e.Kind()))
	restore := func(m Member) bool {
		limit -= e.Kind().size(&m)
		if limit >= 0 {
			b = appendSet(b, &m)
		}
		return limit >= 0
	}
	added := 0
	for i := range e.changes {
		name := e.changes[i].Name
		if old, found := e.base.find(name); found {
			restore(old)
		} else {
			b = valuecodec.AppendText(append(b, opRemove), name)
			added++
		}
	}
	for _, s := range e.spans {
		e.base.members.walk(s.from, s.to, restore)
	}
	if e.base.members.isUnsorted() {
		return e.appendMoves(b), limit >= 0 && !e.maySort(added)
	}
	return b, limit >= 0
}
