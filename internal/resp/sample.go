// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

// Scans and random members of hashes, sets and sorted sets.

// fewMembers is the size up to which Redis keeps a collection as an array. Programs have come
// to rely on what follows: one call of a scan returns all of it, and integers come sorted.
const fewMembers = 128

// presentable sorts a few members: integers by value and first, others by name.
func presentable(members []*collection.Member) []*collection.Member {
	if len(members) > fewMembers {
		return members
	}
	number := func(m *collection.Member) int64 {
		if n, ok := wire.ParseInt([]byte(m.Name)); ok {
			return n
		}
		return math.MaxInt64
	}
	slices.SortFunc(members, func(a, b *collection.Member) int {
		return cmp.Or(cmp.Compare(number(a), number(b)), strings.Compare(a.Name, b.Name))
	})
	return members
}

// listed returns all members in the order in which they are answered.
func listed(all *collection.Collection) []*collection.Member {
	members := slices.AppendSeq(make([]*collection.Member, 0, all.Len()), all.All())
	if k := all.Kind(); k == collection.Set || k == collection.Hash {
		return presentable(members)
	}
	return members
}

// scanMembers returns HSCAN, SSCAN or ZSCAN. namesOnly is the option that leaves values out.
func scanMembers(kind collection.Kind, namesOnly string) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		cursor, err := strconv.ParseUint(text(args[2]), 10, 64)
		if !c.require(err == nil, "ERR invalid cursor") {
			return
		}
		all, ok := c.members(args[1], kind)
		if !ok {
			return
		}
		options, values := args[3:], kind != collection.Set
		for i := 0; i < len(options) && values; i += 2 {
			if isWord(options[i], namesOnly) {
				options, values = slices.Concat(options[:i], options[i+1:]), false
			}
		}
		o, bad := parseScan(options, false)
		if all.Len() > 0 && !c.valid(bad) { // as Redis, which checks the options last
			return
		}
		var found []*collection.Member
		if cursor == 0 && all.Len() <= fewMembers {
			found = listed(all)
		} else {
			found, cursor = all.Scan(cursor, o.count)
		}
		var words []string
		for _, m := range found {
			switch {
			case o.pattern != "" && !matches(o.pattern, m.Name):
			case !values:
				words = append(words, m.Name)
			case kind == collection.SortedSet:
				words = append(words, m.Name, wire.FormatDouble(collection.ParseScore(m.Value)))
			default:
				words = append(words, m.Name, m.Value)
			}
		}
		c.out.Array(2)
		c.out.Bulk(strconv.FormatUint(cursor, 10))
		c.writeWords(words)
	}
}

// maxRandom limits how many members may be asked for with repetition.
const maxRandom = 1 << 20

// randomMembers returns HRANDFIELD, SRANDMEMBER or ZRANDMEMBER: one member without a count; with
// a positive count up to so many different ones; with a negative one exactly so many.
func randomMembers(kind collection.Kind, withValues string) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		if !c.require(kind != collection.Set || len(args) <= 3, errSyntax) {
			return
		}
		n, ok := int64(1), true
		if len(args) > 2 {
			n, ok = c.negatable(args[2])
		}
		values := len(args) == 4 && isWord(args[3], withValues)
		if !ok || !c.require(len(args) <= 3 || values, errSyntax) || !c.require(n >= -maxRandom && (!values || n <= math.MaxInt64/2), "ERR value is out of range") {
			return
		}
		all, ok := c.members(args[1], kind)
		if !ok {
			return
		}
		picked := pick(all, int(min(n, math.MaxInt32)))
		if len(args) == 2 {
			c.writeFirstName(picked)
			return
		}
		c.writeMembers(kind, len(picked), slices.Values(picked), values)
	}
}

func (c *client) writeFirstName(members []*collection.Member) {
	if len(members) == 0 {
		c.out.Null()
	} else {
		c.out.Bulk(members[0].Name)
	}
}

// pick draws n different members, or -n with repetition.
func pick(all *collection.Collection, n int) (picked []*collection.Member) {
	size := all.Len()
	if n >= size || size == 0 {
		return listed(all)
	}
	moved := map[int]int{} // a Fisher-Yates shuffle of the ranks that stores only what it swaps
	rank := func(i int) int {
		if r, ok := moved[i]; ok {
			return r
		}
		return i
	}
	for range max(n, -n) {
		i := rand.IntN(size)
		if picked = append(picked, all.At(rank(i))); n > 1 {
			size--
			moved[i] = rank(size)
		}
	}
	return picked
}
