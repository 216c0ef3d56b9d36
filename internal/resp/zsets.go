// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"strings"

	"lateral/internal/collection"
)

// zaddOptions are the words of ZADD before the first score.
type zaddOptions struct{ nx, xx, gt, lt, ch, incr bool }

func (o *zaddOptions) parse(args [][]byte) (pairs [][]byte, bad string) {
	for pairs = args; len(pairs) > 0 && o.take(pairs[0]); {
		pairs = pairs[1:]
	}
	switch {
	case len(pairs) == 0 || len(pairs)%2 != 0:
		return nil, errSyntax
	case o.nx && o.xx:
		return nil, "ERR XX and NX options at the same time are not compatible"
	case o.nx && (o.gt || o.lt) || o.gt && o.lt:
		return nil, "ERR GT, LT, and/or NX options at the same time are not compatible"
	case o.incr && len(pairs) > 2:
		return nil, "ERR INCR option supports a single increment-element pair"
	}
	for i := 0; i < len(pairs); i += 2 {
		if _, ok := parseScore(text(pairs[i])); !ok {
			return nil, errFloat
		}
	}
	return pairs, ""
}

func (o *zaddOptions) take(arg []byte) bool {
	flags := [...]*bool{&o.nx, &o.xx, &o.gt, &o.lt, &o.ch, &o.incr}
	for i, word := range [...]string{"nx", "xx", "gt", "lt", "ch", "incr"} {
		if isWord(arg, word) {
			*flags[i] = true
			return true
		}
	}
	return false
}

func (o *zaddOptions) event() string {
	if o.incr {
		return "zincr"
	}
	return "zadd"
}

func (c *client) runZAdd(args [][]byte)    { c.zadd(args, zaddOptions{}) }
func (c *client) runZIncrBy(args [][]byte) { c.zadd(args, zaddOptions{incr: true}) }

func (c *client) zadd(args [][]byte, o zaddOptions) {
	pairs, bad := o.parse(args[2:])
	again := c.at(args[1]).r.traced
	var counted int64
	var score float64
	var applied bool
	ok := c.valid(bad) && c.edit(args[1], collection.SortedSet, o.event(), func(e *collection.Edit) string {
		counted, applied = 0, false
		for i := 0; i < len(pairs); i += 2 {
			name := text(pairs[i+1])
			value, has := e.Get(name)
			if has && o.nx || !has && o.xx {
				continue
			}
			old := collection.ParseScore(value)
			if score, _ = parseScore(text(pairs[i])); has && o.incr {
				score += old
			}
			switch {
			case math.IsNaN(score):
				return "ERR resulting score is not a number (NaN)"
			case has && (o.gt && score <= old || o.lt && score >= old):
				continue
			case !has || o.ch && score != old:
				counted++
			}
			applied = true
			addMember(e, name, collection.Score(score), again)
		}
		return ""
	})
	switch {
	case !ok:
	case !o.incr:
		c.out.Int(counted)
	case applied:
		c.out.Double(score)
	default:
		c.out.Null()
	}
}

func (c *client) runZScore(args [][]byte) {
	c.view(args[1], collection.SortedSet, func(set *collection.Collection) { c.scoreOrNull(set.Get(text(args[2]))) })
}

func (c *client) runZMScore(args [][]byte) {
	if set, ok := c.members(args[1], collection.SortedSet); ok {
		c.out.Array(len(args) - 2)
		for _, name := range args[2:] {
			c.scoreOrNull(set.Get(text(name)))
		}
	}
}

func (c *client) scoreOrNull(value string, ok bool) {
	if ok {
		c.writeValue(collection.SortedSet, value)
	} else {
		c.out.Null()
	}
}

// byScore is the order of a sorted set.
func byScore(a, b *collection.Member) int {
	return cmp.Or(strings.Compare(a.Value, b.Value), strings.Compare(a.Name, b.Name))
}

// rankFrom returns ZRANK or ZREVRANK.
func rankFrom(end collection.End) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		withScore := len(args) == 4
		if !c.require(len(args) <= 4, wrongNumber(text(args[0]))) || !c.require(!withScore || isWord(args[3], "withscore"), errSyntax) {
			return
		}
		set, ok := c.members(args[1], collection.SortedSet)
		if !ok {
			return
		}
		sought := collection.Member{Name: text(args[2])}
		sought.Value, ok = set.Get(sought.Name)
		rank := set.Search(func(m *collection.Member) bool { return byScore(m, &sought) >= 0 })
		if end == collection.Tail {
			rank = set.Len() - 1 - rank
		}
		switch {
		case ok && withScore:
			c.out.Array(2)
			c.out.Int(int64(rank))
			c.writeValue(collection.SortedSet, sought.Value)
		case ok:
			c.out.Int(int64(rank))
		case withScore:
			c.out.NullArray()
		default:
			c.out.Null()
		}
	}
}

// runSorted is ZUNION, ZINTER or ZDIFF.
func (op setOperation) runSorted(c *client, args [][]byte) {
	if result, scores, ok := c.combineSorted(op, args, 1); ok {
		slices.SortFunc(result, byScore)
		c.writeMembers(collection.SortedSet, len(result), slices.Values(result), scores)
	}
}

// storeSorted is ZUNIONSTORE, ZINTERSTORE or ZDIFFSTORE.
func (op setOperation) storeSorted(c *client, args [][]byte) {
	if result, _, ok := c.combineSorted(op, args, 2); ok {
		c.storeSortedSet(args[1], strings.ToLower(text(args[0])), slices.Values(result))
	}
}

func (c *client) storeSortedSet(key []byte, event string, members iter.Seq[*collection.Member]) {
	result := collection.Replace(collection.SortedSet)
	for m := range members {
		result.Set(m.Name, m.Value)
	}
	c.store(key, event, result)
}

func (c *client) runZInterCard(args [][]byte) {
	if sets, options, ok := c.sortedInputs(args, 1); ok {
		if limit, ok := c.intersectionLimit(options); ok {
			c.countIntersection(sets, limit)
		}
	}
}

// sortedInputs reads the number of keys at args[at], and these keys.
func (c *client) sortedInputs(args [][]byte, at int) (sets []*collection.Collection, options [][]byte, ok bool) {
	n, ok := c.integer(args[at])
	rest := args[at+1:]
	if !ok || !c.require(n > 0, "ERR at least 1 input key is needed for '"+strings.ToLower(text(args[0]))+"' command") || !c.require(n <= int64(len(rest)), errSyntax) {
		return nil, nil, false
	}
	sets, ok = c.membersOfAll(rest[:n], collection.SortedSet, collection.Set)
	return sets, rest[n:], ok
}

var aggregates = map[string]func(a, b float64) float64{
	"sum": func(a, b float64) float64 { return zeroForNaN(a + b) }, "min": math.Min, "max": math.Max,
}

func zeroForNaN(f float64) float64 {
	if math.IsNaN(f) {
		return 0
	}
	return f
}

// combineSorted computes an operation whose number of keys is args[at], in no order.
func (c *client) combineSorted(op setOperation, args [][]byte, at int) (result []*collection.Member, scores, ok bool) {
	sets, options, ok := c.sortedInputs(args, at)
	weights, aggregate := slices.Repeat([]float64{1}, len(sets)), aggregates["sum"]
	for ok && len(options) > 0 {
		word := options[0]
		switch options = options[1:]; {
		case op != difference && isWord(word, "weights") && len(options) >= len(sets):
			for i := 0; ok && i < len(sets); i++ {
				weights[i], ok = parseScore(text(options[i]))
			}
			ok, options = c.require(ok, "ERR weight value is not a float"), options[len(sets):]
		case op != difference && isWord(word, "aggregate") && len(options) > 0:
			aggregate, options = aggregates[strings.ToLower(text(options[0]))], options[1:]
			ok = c.require(aggregate != nil, errSyntax)
		default:
			scores, ok = true, c.require(at == 1 && isWord(word, "withscores"), errSyntax)
		}
	}
	if !ok {
		return nil, false, false
	}
	if op == difference {
		for m := range op.of(sets) { // a member of a set has no score, and counts as 1
			result = append(result, &collection.Member{Name: m.Name, Value: cmp.Or(m.Value, collection.Score(1))})
		}
		return result, scores, true
	}
	total := map[string]float64{}
	add := func(name, value string, weight float64) {
		score := zeroForNaN(collection.ParseScore(value) * weight)
		if before, seen := total[name]; seen {
			score = aggregate(before, score)
		}
		total[name] = score
	}
	if op == union {
		for i, set := range sets {
			for m := range set.All() {
				add(m.Name, m.Value, weights[i])
			}
		}
	} else {
		for m := range op.of(sets) {
			for i, set := range sets {
				if value, has := set.Get(m.Name); has {
					add(m.Name, value, weights[i])
				}
			}
		}
	}
	for name, score := range total {
		result = append(result, &collection.Member{Name: name, Value: collection.Score(score)})
	}
	return result, scores, true
}
