// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A plain collection has no member versions and no tombstones. Its replicas stay equal because they
// replay the same operations in the same order. If it has to be merged with a versioned collection,
// all of its members count as written by its last change.
//
// A list of operations starts with one byte for the kind. Each operation is one of the following
// opcodes and its arguments, with numbers encoded as uvarints. The opcodes are stored on disk, so
// new ones must be appended.
const (
	opSet         = iota + 1 // name, value
	opSetUntil               // name, value, deadline
	opRemove                 // name
	opRetime                 // name, deadline or 0
	opRemoveRanks            // from, to
	opRemoveEqual            // from, to, text; see rangeRemoval
	opMove                   // name, rank; used only for rollback, and never stored or sent
)

// IsPlain reports whether the collection is plain, that is, has no member versions or tombstones.
func (c *Collection) IsPlain() bool { return c.plain }

// makePlain marks an empty collection as having no member versions. A hash then keeps its insertion
// order.
func (c *Collection) makePlain() { c.plain, c.members.keepsOrder = true, c.kind == Hash }

// Restamp records s as the stamp of the last change to a collection without member versions. It
// modifies c in place.
func (c *Collection) Restamp(s cache.Stamp) { c.born, c.newest = s, s.Time }

// versionOf returns m with the stamp that a merge should use. If the collection has no member
// versions, that is the stamp of its last change.
func (c *Collection) versionOf(m Member) Member {
	if c.plain {
		m.setStamp(c.born)
	}
	return m
}

// versions yields all members, with the stamps that a merge should use.
func (c *Collection) versions(yield func(Member) bool) {
	c.members.all(func(m Member) bool { return yield(c.versionOf(m)) })
}

// ForkPlain returns a modifiable copy of c without member versions or tombstones, for use with
// Replay or Perform. If c has versions, the conversion visits every member.
func (c *Collection) ForkPlain() *Collection {
	if c.plain {
		return c.Fork()
	}
	plain := Empty(c.kind).Fork()
	plain.makePlain()
	for m := range c.members.all {
		plain.put(m.unversioned())
	}
	return plain
}

// Versioned returns the collection with a stamp on each member, so that it can be merged.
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

// AppendOperations appends the edit's operations to b, which is either empty or holds the
// operations of earlier edits to the same collection.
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

// Operations yields the operations that rebuild the collection from scratch, in parts that exceed
// limit bytes by at most one member. Each part is valid only until the next is yielded.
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

// KindOfOperations returns the type of collection that operations apply to, or None if their first
// byte is not a valid kind.
func KindOfOperations(operations string) Kind {
	return KindOf(&cache.Value{Bytes: operations, Form: cache.FormCollection})
}

// Replay applies operations in place. c must be a result of ForkPlain. Replay does not retain the
// memory of operations. If it returns an error, some of the operations may have been applied.
func (c *Collection) Replay(operations string) error { return c.replay(operations, true, nil) }

// ReplayPaced applies operations like Replay, and calls pause after every few operations so that
// the garbage collector can keep up. Growing leaves can create ten times the size of their members
// in garbage.
func (c *Collection) ReplayPaced(operations string, pause func()) error {
	return c.replay(operations, true, pause)
}

// Salvage applies operations to a collection that has lost members. It skips removals by rank,
// which would remove the wrong members.
func (c *Collection) Salvage(operations string) error { return c.replay(operations, false, nil) }

func (c *Collection) replay(operations string, whole bool, pause func()) error {
	r := valuecodec.Reader{Rest: operations}
	if kind := Kind(r.Byte()); kind != c.kind {
		r.Fail("operations of another type")
	}
	c.stateWritten = false
	c.expect(len(operations))
	if c.bulkPays(estimateWrites(r.Rest)) {
		r.Rest = r.Rest[c.replayInBulk(r.Rest, pause):]
	}
	for done := 0; r.Rest != ""; done++ {
		// In a large collection, prefetch the leaves that the next batch of operations will touch.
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
				// Ranks are unreliable in a collection that has lost members (see Salvage). Read
				// the arguments, but remove nothing.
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

// estimateWrites guesses the number of writes in operations from the length of the first.
func estimateWrites(operations string) int {
	if operations == "" || (operations[0] != opSet && operations[0] != opSetUntil) {
		return 0
	}
	_, _, length, _ := readTexts(operations, 1)
	return len(operations) / length
}

// readTexts reads a name and a value at offset at, and returns the offset after them. If they are
// malformed, ok is false and next is the length of s.
func readTexts(s string, at int) (name, value string, next int, ok bool) {
	// Most lengths take one byte. Reading those without a Reader speeds up loading.
	if at < len(s) && s[at] < 0x80 {
		if valueAt := at + 1 + int(s[at]); valueAt < len(s) && s[valueAt] < 0x80 {
			if next = valueAt + 1 + int(s[valueAt]); next <= len(s) {
				return s[at+1 : valueAt], s[valueAt+1 : next], next, true
			}
		}
	}
	r := valuecodec.Reader{Rest: s[at:]}
	name = r.Text()
	value = r.Text()
	return name, value, len(s) - len(r.Rest), r.Bad == ""
}

// replayInBulk applies the leading writes of operations in bulk, and returns their length. It stops
// before a malformed write, which replayWrite then reports.
func (c *Collection) replayInBulk(operations string, pause func()) (length int) {
	kind := c.kind
	return c.putInBulk(&memberSource{pause: pause, read: func(at int) (m Member, next int, ok bool) {
		if at == len(operations) || (operations[at] != opSet && operations[at] != opSetUntil) {
			return m, at, false
		}
		op := operations[at]
		m.Name, m.Value, next, ok = readTexts(operations, at+1)
		if ok && op == opSetUntil {
			r := valuecodec.Reader{Rest: operations[next:]}
			m.expiry.deadline = int64(r.Uvarint())
			next, ok = len(operations)-len(r.Rest), r.Bad == ""
		}
		return m, next, ok && kind.allowsWrite(op, &m)
	}})
}

// allowsWrite reports whether the operation op may write m to a collection of kind k.
func (k Kind) allowsWrite(op byte, m *Member) bool {
	return k.allows(m.Value) && m.expiry.deadline < noDeadline && (op == opSet || k == Hash)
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
	if !c.kind.allowsWrite(op, &m) {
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

// Perform applies the changes of e in place. c must be a result of ForkPlain that has the same
// members as the edit's base.
func (c *Collection) Perform(e *Edit) {
	c.stateWritten = false
	for _, s := range e.spans {
		c.removeSpan(s)
	}
	changes := e.changes
	if c.bulkPays(len(changes)) {
		changes = changes[c.performInBulk(changes):]
	}
	for i := range changes {
		ch := &changes[i]
		if ch.removed {
			c.remove(ch.Name)
			continue
		}
		c.putOwned(ch.unversioned())
		c.stateWritten = c.stateWritten || ch.Name == ""
	}
}

// performInBulk applies the leading writes among changes in bulk, and returns their number.
func (c *Collection) performInBulk(changes []memberChange) (count int) {
	return c.putInBulk(&memberSource{ownsValues: true, read: func(i int) (m Member, next int, ok bool) {
		if i == len(changes) || changes[i].removed {
			return m, i, false
		}
		return changes[i].unversioned(), i + 1, true
	}})
}

// unversioned returns m as a plain collection stores it.
func (m *Member) unversioned() Member {
	return Member{Name: m.Name, Value: m.Value, expiry: ttl{deadline: m.Deadline()}}
}

// expect preallocates about the given number of bytes for the first leaf of an empty collection, so
// that the leaf is not copied for each added member. Any excess is dropped when the collection is
// packed.
func (c *Collection) expect(bytes int) {
	if c.Len() == 0 && c.kind != Stream {
		c.members.expected = uint16(min(bytes, maxPackedData))
	}
}

// PlanPlain computes the edit's result in advance, so that the caller can do that work before
// taking a lock. Result uses it if the collection has not changed meanwhile.
func (e *Edit) PlanPlain() { e.result = e.Result(e.baseCollection()) }

// Result applies the edit to a copy of the collection onto, and returns that copy. The result has
// no member versions.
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

// AppendInverse appends the operations that roll the edit back. They may be used only if complete
// is true. It is false if the edit overwrites or removes more than about limit bytes, or if a hash
// might lose its insertion order.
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
	// Restore each member that the edit overwrites or removes, and remove each member that it adds.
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
	// A small hash also has to get its insertion order back.
	if e.base.members.isUnsorted() {
		return e.appendMoves(b), limit >= 0 && !e.maySort(added)
	}
	return b, limit >= 0
}
