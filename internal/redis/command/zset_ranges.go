// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"strings"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

var rangeCommands = []Command{
	{Name: "ZCOUNT", Arity: 4, Flags: ReadOnly | Determined, Keys: oneKey, Run: unitScore.runCount,
		Usage: "key min max", Summary: "counts the members in a range of scores"},
	{Name: "ZLEXCOUNT", Arity: 4, Flags: ReadOnly | Determined, Keys: oneKey, Run: unitName.runCount,
		Usage: "key min max", Summary: "counts the members in a lexicographical range"},
	{Name: "ZRANGE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{general: true}.run,
		Usage: "key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", Summary: "returns a range of members"},
	{Name: "ZRANGESTORE", Arity: -5, Flags: Write | DenyOOM | Atomic, Keys: twoKeys, Run: runZRangeStore,
		Usage: "destination key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]", Summary: "stores a range of members"},
	{Name: "ZREVRANGE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{reverse: true}.run,
		Usage: "key start stop [WITHSCORES]", Summary: "ZRANGE with REV"},
	{Name: "ZRANGEBYSCORE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{unit: unitScore}.run,
		Usage: "key min max [WITHSCORES] [LIMIT offset count]", Summary: "ZRANGE with BYSCORE"},
	{Name: "ZREVRANGEBYSCORE", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{unit: unitScore, reverse: true}.run,
		Usage: "key max min [WITHSCORES] [LIMIT offset count]", Summary: "ZRANGE with BYSCORE and REV"},
	{Name: "ZRANGEBYLEX", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{unit: unitName}.run,
		Usage: "key min max [LIMIT offset count]", Summary: "ZRANGE with BYLEX"},
	{Name: "ZREVRANGEBYLEX", Arity: -4, Flags: ReadOnly | Determined, Keys: oneKey, Run: zrange{unit: unitName, reverse: true}.run,
		Usage: "key max min [LIMIT offset count]", Summary: "ZRANGE with BYLEX and REV"},
	{Name: "ZREMRANGEBYRANK", Arity: 4, Flags: Write, Keys: oneKey, Run: unitRank.removeRange("zremrangebyrank"),
		Usage: "key start stop", Summary: "removes the members in a range of ranks"},
	{Name: "ZREMRANGEBYSCORE", Arity: 4, Flags: Write, Keys: oneKey, Run: unitScore.removeRange("zremrangebyscore"),
		Usage: "key min max", Summary: "removes the members in a range of scores"},
	{Name: "ZREMRANGEBYLEX", Arity: 4, Flags: Write, Keys: oneKey, Run: unitName.removeRange("zremrangebylex"),
		Usage: "key min max", Summary: "removes the members in a lexicographical range"},
}

// A rangeUnit says whether the bounds of a sorted set range are ranks, scores or member names.
type rangeUnit uint8

const (
	unitRank rangeUnit = iota
	unitScore
	unitName
)

// A rankSelector returns the ranks [from, to) that a parsed range covers in a sorted set.
type rankSelector func(set *collection.Collection) (from, to int)

// parse parses the two bounds of a range. If reverse is set, ranks count from the end, and scores
// and names are given with the upper bound first.
func (unit rangeUnit) parse(first, last []byte, reverse bool) (rankSelector, error) {
	if unit == unitRank {
		return parseRanks(first, last, reverse)
	}
	if reverse {
		first, last = last, first
	}
	parseBound, invalid := scoreBound, error(wire.Error("ERR min or max is not a float"))
	if unit == unitName {
		parseBound, invalid = nameBound, wire.Error("ERR min or max not valid string range item")
	}
	begins, ends := parseBound(text(first), false), parseBound(text(last), true)
	if begins == nil || ends == nil {
		return nil, invalid
	}
	return func(set *collection.Collection) (from, to int) {
		from = set.Search(begins)
		return from, max(from, set.Search(ends))
	}, nil
}

func parseRanks(first, last []byte, reverse bool) (rankSelector, error) {
	start, stop, err := parseInts(first, last)
	if err != nil {
		return nil, err
	}
	return func(set *collection.Collection) (from, to int) {
		from, to = rankRange(start, stop, set.Len())
		if reverse {
			return set.Len() - to, set.Len() - from
		}
		return from, to
	}, nil
}

// scoreBound parses a score bound, and returns a predicate that reports whether a member lies after
// the bound. It returns nil if the bound is invalid. A member exactly at the bound lies after an
// inclusive lower bound, and after an exclusive upper bound.
func scoreBound(s string, upper bool) func(collection.Member) bool {
	s, open := strings.CutPrefix(s, "(")
	bound, _, ok := parseDouble(strings.TrimLeft(cmp.Or(s, "0"), cSpace))
	if !ok {
		return nil
	}
	value, boundIsAfter := collection.Score(bound), open == upper
	return func(m collection.Member) bool { return m.Value > value || (m.Value == value && boundIsAfter) }
}

// nameBound parses a lexicographic bound ("-", "+", "[name" or "(name"), and returns a predicate
// that reports whether a member lies after the bound. It returns nil if the bound is invalid.
func nameBound(s string, upper bool) func(collection.Member) bool {
	if s == "-" || s == "+" {
		return func(collection.Member) bool { return s == "-" }
	}
	open := strings.HasPrefix(s, "(")
	if !open && !strings.HasPrefix(s, "[") {
		return nil
	}
	name, boundIsAfter := s[1:], open == upper
	return func(m collection.Member) bool { return m.Name > name || (m.Name == name && boundIsAfter) }
}

// runCount implements ZCOUNT and ZLEXCOUNT.
func (unit rangeUnit) runCount(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	selected, err := unit.parse(args[2], args[3], false)
	if err != nil {
		return err
	}
	set, err := ks.Members(args[1], collection.SortedSet)
	if err != nil {
		return err
	}
	from, to := selected(set)
	w.Int(int64(to - from))
	return nil
}

// removeRange returns the implementation of ZREMRANGEBYRANK, ZREMRANGEBYSCORE or ZREMRANGEBYLEX.
func (unit rangeUnit) removeRange(event string) Func {
	return func(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
		selected, err := unit.parse(args[2], args[3], false)
		if err != nil {
			return err
		}
		return editAndCount(ks, w, args[1], collection.SortedSet, event, func(e *collection.Edit) int {
			from, to := selected(e.Base())
			return removeRanks(e, from, to)
		})
	}
}

// A zrange holds the options of ZRANGE, ZRANGESTORE, or an older command such as ZREVRANGEBYSCORE,
// whose name fixes the unit and direction.
type zrange struct {
	unit    rangeUnit
	reverse bool
	general bool // the command accepts BYSCORE, BYLEX and REV
	stores  bool

	withScores    bool
	offset, count int64
}

func (z *zrange) parseOptions(options [][]byte) (err error) {
	z.count = -1
	for i := 0; i < len(options); i++ {
		switch word := options[i]; {
		case !z.stores && isWord(word, "withscores"):
			z.withScores = true
		case isWord(word, "limit") && i+2 < len(options):
			z.offset, z.count, err = parseInts(options[i+1], options[i+2])
			i += 2
		case z.general && !z.reverse && isWord(word, "rev"):
			z.reverse = true
		case z.general && z.unit == unitRank && isWord(word, "byscore"):
			z.unit = unitScore
		case z.general && z.unit == unitRank && isWord(word, "bylex"):
			z.unit = unitName
		default:
			err = ErrSyntax
		}
		if err != nil {
			return err
		}
	}
	switch {
	case z.count != -1 && z.unit == unitRank:
		return ErrSyntax + ", LIMIT is only supported in combination with either BYSCORE or BYLEX"
	case z.withScores && z.unit == unitName:
		return ErrSyntax + ", WITHSCORES not supported in combination with BYLEX"
	}
	return nil
}

// find parses a key, a range and options. It returns the sorted set, and the ranks [from, to) that
// the request selects.
func (z *zrange) find(ks *keyspace.Session, args [][]byte) (set *collection.Collection, from, to int, err error) {
	if err := z.parseOptions(args[3:]); err != nil {
		return nil, 0, 0, err
	}
	selected, err := z.unit.parse(args[1], args[2], z.reverse)
	if err != nil {
		return nil, 0, 0, err
	}
	set, err = ks.Members(args[0], collection.SortedSet)
	if err != nil {
		return nil, 0, 0, err
	}
	from, to = z.limit(selected(set))
	return set, from, to, nil
}

// limit narrows the ranks [from, to) by the LIMIT option, whose offset counts in the direction of
// the reply.
func (z *zrange) limit(from, to int) (int, int) {
	skip, n := applyLimit(z.offset, z.count, to-from)
	switch {
	case z.unit == unitRank:
		return from, to
	case z.offset < 0:
		return from, from
	case z.reverse:
		return to - skip - n, to - skip
	}
	return from + skip, from + skip + n
}

func (z zrange) run(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	set, from, to, err := z.find(ks, args[1:])
	if err != nil {
		return err
	}
	list := beginMembers(w, collection.SortedSet, to-from, z.withScores)
	if size := replySize(set, to-from); w.WouldStream(size) {
		return writeEach(w, size, set.Range(from, to, z.reverse), list.format.write)
	}
	for m := range set.Range(from, to, z.reverse) {
		if err := list.add(m); err != nil {
			return err
		}
	}
	return nil
}

func runZRangeStore(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	z := zrange{general: true, stores: true}
	set, from, to, err := z.find(ks, args[2:])
	if err != nil {
		return err
	}
	return storeResult(ks, w, args[1], collection.SortedSet, "zrangestore", []*collection.Collection{set}, set.Range(from, to, false))
}
