// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"math"
	"strconv"
	"strings"

	"lateral/internal/collection"
)

// A rangeUnit is what the two ends of a range of a sorted set are given in.
type rangeUnit uint8

const (
	ranks rangeUnit = iota
	scores
	names
)

// A selection returns the ranks [from, to) that a range covers.
type selection func(set *collection.Collection) (from, to int)

// selection reads a range. With reverse, ranks count from the end and other units name the upper
// end first.
func (c *client) selection(unit rangeUnit, first, last []byte, reverse bool) (selection, bool) {
	if unit == ranks {
		start, stop, ok := c.integers(first, last)
		return func(set *collection.Collection) (from, to int) {
			if from, to = span(start, stop, set.Len()); reverse {
				return set.Len() - to, set.Len() - from
			}
			return from, to
		}, ok
	}
	if reverse {
		first, last = last, first
	}
	parse, bad := scoreBound, "ERR min or max is not a float"
	if unit == names {
		parse, bad = nameBound, "ERR min or max not valid string range item"
	}
	begins, ends := parse(text(first), false), parse(text(last), true)
	return func(set *collection.Collection) (from, to int) {
		from = set.Search(begins)
		return from, max(from, set.Search(ends))
	}, c.require(begins != nil && ends != nil, bad)
}

// scoreBound returns a test for members that come after an end of a range, nil if that is invalid.
func scoreBound(s string, upper bool) func(*collection.Member) bool {
	s, open := strings.CutPrefix(s, "(")
	bound, err := strconv.ParseFloat(cmp.Or(strings.TrimLeft(s, " "), "0"), 64) // as C's strtod
	if err != nil && !errors.Is(err, strconv.ErrRange) || math.IsNaN(bound) {
		return nil
	}
	value := collection.Score(bound)
	return func(m *collection.Member) bool { return m.Value > value || m.Value == value && open == upper }
}

// nameBound is scoreBound for names.
func nameBound(s string, upper bool) func(*collection.Member) bool {
	switch {
	case s == "-" || s == "+":
		return func(*collection.Member) bool { return s == "-" }
	case s == "" || s[0] != '(' && s[0] != '[':
		return nil
	}
	name, open := s[1:], s[0] == '('
	return func(m *collection.Member) bool { return m.Name > name || m.Name == name && open == upper }
}

// runCount is ZCOUNT or ZLEXCOUNT.
func (unit rangeUnit) runCount(c *client, args [][]byte) {
	if selected, ok := c.selection(unit, args[2], args[3], false); ok {
		if set, ok := c.members(args[1], collection.SortedSet); ok {
			from, to := selected(set)
			c.out.Int(int64(to - from))
		}
	}
}

// runRemove is ZREMRANGEBYRANK, ZREMRANGEBYSCORE or ZREMRANGEBYLEX.
func (unit rangeUnit) runRemove(c *client, args [][]byte) {
	if selected, ok := c.selection(unit, args[2], args[3], false); ok {
		c.editCounting(args[1], collection.SortedSet, strings.ToLower(text(args[0])), func(e *collection.Edit) int {
			from, to := selected(e.Base())
			return removeRanks(e, from, to)
		})
	}
}

// A zrange is ZRANGE, ZRANGESTORE, or an older command that has unit and direction in its name.
type zrange struct {
	unit    rangeUnit
	reverse bool
	general bool // unit and direction are options
	store   bool

	withScores    bool
	offset, count int64
}

func (z *zrange) parse(c *client, options [][]byte) (ok bool) {
	z.count, ok = -1, true
	for i := 0; ok && i < len(options); i++ {
		switch word := options[i]; {
		case !z.store && isWord(word, "withscores"):
			z.withScores = true
		case isWord(word, "limit") && i+2 < len(options):
			z.offset, z.count, ok = c.integers(options[i+1], options[i+2])
			i += 2
		case z.general && !z.reverse && isWord(word, "rev"):
			z.reverse = true
		case z.general && z.unit == ranks && isWord(word, "byscore"):
			z.unit = scores
		case z.general && z.unit == ranks && isWord(word, "bylex"):
			z.unit = names
		default:
			ok = c.valid(errSyntax)
		}
	}
	return ok && c.require(z.count == -1 || z.unit != ranks, errSyntax+", LIMIT is only supported in combination with either BYSCORE or BYLEX") &&
		c.require(!z.withScores || z.unit != names, errSyntax+", WITHSCORES not supported in combination with BYLEX")
}

func (z zrange) run(c *client, args [][]byte) {
	destination := args[1]
	if z.store {
		args = args[1:]
	}
	if !z.parse(c, args[4:]) {
		return
	}
	selected, ok := c.selection(z.unit, args[2], args[3], z.reverse)
	if !ok {
		return
	}
	set, ok := c.members(args[1], collection.SortedSet)
	if !ok {
		return
	}
	from, to := selected(set)
	switch skip, n := page(z.offset, z.count, to-from); {
	case z.unit == ranks:
	case z.offset < 0:
		to = from
	case z.reverse:
		from, to = to-skip-n, to-skip
	default:
		from, to = from+skip, from+skip+n
	}
	if z.store {
		c.storeSortedSet(destination, "zrangestore", set.Range(from, to, false))
		return
	}
	c.writeMembers(collection.SortedSet, to-from, set.Range(from, to, z.reverse), z.withScores)
}

// page applies LIMIT to so many results; a negative count is all.
func page(offset, count int64, total int) (skip, n int) {
	skip = int(min(max(offset, 0), int64(total)))
	if n = total - skip; count >= 0 {
		n = int(min(count, int64(n)))
	}
	return skip, n
}
