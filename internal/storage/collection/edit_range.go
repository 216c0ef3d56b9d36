// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A rangeRemoval removes the ranks [from, to) of an edit's base in one operation. If onlyEqual is
// set, it removes only the list items whose value is text, or the pending stream entries whose
// consumer is text.
type rangeRemoval struct {
	from, to  int
	onlyEqual bool
	text      string
	count     int // number of members removed; not encoded
}

func (s rangeRemoval) append(b []byte) []byte {
	op := byte(opRemoveRanks)
	if s.onlyEqual {
		op = opRemoveEqual
	}
	b = binary.AppendUvarint(binary.AppendUvarint(append(b, op), uint64(s.from)), uint64(s.to))
	if s.onlyEqual {
		b = valuecodec.AppendText(b, s.text)
	}
	return b
}

func readSpan(op byte, r *valuecodec.Reader, members int) rangeRemoval {
	from, to := r.Uvarint(), r.Uvarint()
	s := rangeRemoval{from: int(from), to: int(to), onlyEqual: op == opRemoveEqual}
	if s.onlyEqual {
		s.text = r.Text()
	}
	if from > to || to > uint64(members) || r.Bad != "" {
		r.Fail("ranks that the collection lacks")
		return rangeRemoval{}
	}
	return s
}

func (s rangeRemoval) matches(kind Kind, m *Member) bool {
	if kind == Stream {
		return !s.onlyEqual || pendingConsumer(m.Value) == s.text
	}
	return !s.onlyEqual || m.Value == s.text
}

// removeSpan applies s to c. It works backwards, so that each removal leaves the ranks still to be
// visited unchanged.
func (c *Collection) removeSpan(s rangeRemoval) {
	if !s.onlyEqual {
		c.removeRanks(s.from, min(s.to, c.Len()))
		return
	}
	for end := min(s.to, c.Len()); end > s.from; {
		start := end // will be the start of the last run of matching members
		c.members.walkBack(s.from, end, func(m Member) bool {
			taken := s.matches(c.kind, &m)
			if !taken && start < end {
				return false
			}
			start--
			if !taken {
				end--
			}
			return true
		})
		c.removeRanks(start, end)
		end = start
	}
}

// RemoveRange removes the members with ranks [from, to) in the base, unless the removal is deferred
// (see Defer). The edit must not have changed these members, and must not use them afterwards.
func (e *Edit) RemoveRange(from, to int) {
	e.removeSpan(rangeRemoval{from: from, to: to, count: to - from})
}

// RemoveEqual removes the list items with ranks in [from, to) that are equal to value. count must
// be the number of such items. The conditions of RemoveRange apply.
func (e *Edit) RemoveEqual(from, to int, value string, count int) {
	e.removeSpan(rangeRemoval{from: from, to: to, onlyEqual: count < to-from, text: strings.Clone(value), count: count})
}

func (e *Edit) removeSpan(s rangeRemoval) {
	if s.count <= 0 || e.Defer(s.count) {
		return
	}
	if !e.plain {
		e.removeEach(s)
		return
	}
	later, _ := slices.BinarySearchFunc(e.spans, s, func(a, b rangeRemoval) int { return b.from - a.from })
	e.spans = slices.Insert(e.spans, later, s)
	e.len -= s.count
}

func (e *Edit) removeEach(s rangeRemoval) {
	e.changes = slices.Grow(e.changes, s.count)
	for m := range e.baseCollection().Range(s.from, s.to, false) {
		if s.matches(e.Kind(), &m) {
			e.RemoveMember(m)
		}
	}
}

// expandSpans replaces the range removals with one removal per member, because a merge identifies
// members by name.
func (e *Edit) expandSpans() {
	for _, s := range e.spans {
		e.len += s.count
		e.removeEach(s)
	}
	e.spans = nil
}

// PopMany removes count members from one end, and returns them, outermost first. The result stays
// valid after the edit. The conditions of RemoveRange apply.
//
// More than ManyChanges members are not copied, but are read from the base later. An in-place edit
// would modify the base, so in that case the edit is declined and Run returns false.
func (e *Edit) PopMany(end End, count int) iter.Seq[Member] {
	base, from := e.baseCollection(), 0
	if end == Tail {
		from = base.Len() - count
	}
	members := base.Range(from, from+count, end == Tail)
	switch {
	case count <= ManyChanges:
		members = copyOf(members, count)
	case e.inPlace:
		e.declined = true
		return func(func(Member) bool) {}
	}
	e.RemoveRange(from, from+count)
	e.depends = cache.Pops
	return members
}

func copyOf(members iter.Seq[Member], count int) iter.Seq[Member] {
	copies := make([]Member, 0, count)
	for m := range members {
		copies = append(copies, m.stableCopy())
	}
	return slices.Values(copies)
}
