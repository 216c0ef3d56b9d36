// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"iter"
	"math/rand/v2"
	"slices"
	"strings"

	"lateral/internal/collection"
)

func (c *client) runSAdd(args [][]byte) {
	again := c.at(args[1]).r.traced
	c.editCounting(args[1], collection.Set, "sadd", func(e *collection.Edit) int {
		before := e.Len()
		for _, name := range args[2:] {
			addMember(e, text(name), "", again)
		}
		return e.Len() - before
	})
}

func (c *client) runSMembers(args [][]byte) {
	if set, ok := c.members(args[1], collection.Set); ok {
		c.writeSet(listed(set))
	}
}

func (c *client) writeSet(members []*collection.Member) {
	from := len(c.out.B)
	c.out.Set(len(members))
	for _, m := range members {
		if c.out.Bulk(m.Name); c.tooLong(from) {
			return
		}
	}
}

func (c *client) runSIsMember(args [][]byte) {
	c.view(args[1], collection.Set, func(set *collection.Collection) { c.out.IntOf(set.Has(text(args[2]))) })
}

func (c *client) runSMIsMember(args [][]byte) {
	if set, ok := c.members(args[1], collection.Set); ok {
		c.out.Array(len(args) - 2)
		for _, name := range args[2:] {
			c.out.IntOf(set.Has(text(name)))
		}
	}
}

func (c *client) runSPop(args [][]byte) {
	n, ok := c.optionalCount(args)
	var picked []*collection.Member
	ok = ok && c.edit(args[1], collection.Set, "spop", func(e *collection.Edit) string {
		if n == 1 && e.Len() > 0 {
			picked = append(c.popped[:0], e.RemoveAt(rand.IntN(e.Len())))
			return ""
		}
		picked = pick(e.Base(), n)
		for _, m := range picked {
			e.Remove(m.Name)
		}
		return ""
	})
	switch {
	case ok && len(args) == 2:
		c.writeFirstName(picked)
	case ok:
		c.writeSet(picked)
	}
}

// runSMove adds before it removes: a write that fails loses nothing.
func (c *client) runSMove(args [][]byte) {
	from, ok := c.members(args[1], collection.Set)
	if ok && from.Len() > 0 {
		_, ok = c.members(args[2], collection.Set)
	}
	name, to := text(args[3]), c.at(args[2])
	if ok && from.Has(name) && c.at(args[1]) != to {
		ok = c.edit(args[2], collection.Set, "sadd", func(e *collection.Edit) string { addMember(e, name, "", to.r.traced); return "" }) &&
			c.edit(args[1], collection.Set, "srem", func(e *collection.Edit) string { e.Remove(name); return "" })
	}
	if ok {
		c.out.IntOf(from.Has(name))
	}
}

// A setOperation combines sets or sorted sets.
type setOperation uint8

const (
	union setOperation = iota
	intersection
	difference
)

// of yields the members of the result, each once.
func (op setOperation) of(sets []*collection.Collection) iter.Seq[*collection.Member] {
	return func(yield func(*collection.Member) bool) {
		sources, seen := sets, map[string]bool{}
		var larger []*collection.Collection
		switch op {
		case intersection:
			sources = []*collection.Collection{slices.MinFunc(sets, func(a, b *collection.Collection) int { return a.Len() - b.Len() })}
		case difference:
			sources = sets[:1]
			// Looking each member up in each of many small sets would cost the product.
			for _, s := range sets[1:] {
				if s.Len() >= sets[0].Len() {
					larger = append(larger, s)
					continue
				}
				for m := range s.All() {
					seen[m.Name] = true
				}
			}
		}
		for _, source := range sources {
			for m := range source.All() {
				var skip bool
				switch op {
				case union:
					skip, seen[m.Name] = seen[m.Name], true
				case intersection:
					skip = slices.ContainsFunc(sets, func(s *collection.Collection) bool { return s != source && !s.Has(m.Name) })
				case difference:
					skip = seen[m.Name] || slices.ContainsFunc(larger, func(s *collection.Collection) bool { return s.Has(m.Name) })
				}
				if !skip && !yield(m) {
					return
				}
			}
		}
	}
}

// runSets is SUNION, SINTER or SDIFF.
func (op setOperation) runSets(c *client, args [][]byte) {
	if sets, ok := c.membersOfAll(args[1:], collection.Set); ok {
		c.writeSet(presentable(slices.Collect(op.of(sets))))
	}
}

// storeSets is SUNIONSTORE, SINTERSTORE or SDIFFSTORE.
func (op setOperation) storeSets(c *client, args [][]byte) {
	if sets, ok := c.membersOfAll(args[2:], collection.Set); ok {
		result := collection.Replace(collection.Set)
		for m := range op.of(sets) {
			result.Set(m.Name, "")
		}
		c.store(args[1], strings.ToLower(text(args[0])), result)
	}
}

func (c *client) runSInterCard(args [][]byte) {
	n, ok := c.count(args[1], 1, errNumKeys)
	if !ok || !c.require(n <= len(args)-2, "ERR Number of keys can't be greater than number of args") {
		return
	}
	limit, ok := c.intersectionLimit(args[2+n:])
	if !ok {
		return
	}
	if sets, ok := c.membersOfAll(args[2:2+n], collection.Set); ok {
		c.countIntersection(sets, limit)
	}
}

// intersectionLimit reads [LIMIT n]; 0 is none.
func (c *client) intersectionLimit(options [][]byte) (limit int, ok bool) {
	for ok = true; ok && len(options) > 0; options = options[2:] {
		if !c.require(len(options) > 1 && isWord(options[0], "limit"), errSyntax) {
			return 0, false
		}
		limit, ok = c.count(options[1], 0, "ERR LIMIT can't be negative")
	}
	return limit, ok
}

func (c *client) countIntersection(sets []*collection.Collection, limit int) {
	n := 0
	for range intersection.of(sets) {
		if n++; n == limit {
			break
		}
	}
	c.out.Int(int64(n))
}
