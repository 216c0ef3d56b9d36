// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"iter"
	"slices"

	"lateral/cache"
	"lateral/internal/collection"
)

// What the commands of hashes, sets, sorted sets, lists and streams have in common.

// members returns the collection of a key, an empty one if there is none. If the key holds none
// of the given kinds it answers with an error and returns false.
func (c *client) members(key []byte, kinds ...collection.Kind) (*collection.Collection, bool) {
	e, found := c.get(c.at(key))
	return c.membersOf(&e, found, kinds...)
}

// view is members for a quick answer; see region.Region.View.
func (c *client) view(key []byte, kind collection.Kind, f func(*collection.Collection)) {
	if c.viewInMemory(key, kind, f) {
		return
	}
	if all, ok := c.members(key, kind); ok {
		f(all)
	}
}

func (c *client) membersOf(e *cache.Element, found bool, kinds ...collection.Kind) (*collection.Collection, bool) {
	if !found {
		return collection.Empty(kinds[0]), true
	}
	if !slices.Contains(kinds, collection.KindOf(&e.Value)) {
		c.out.Error(errType)
		return nil, false
	}
	all, err := collection.Of(e.Value, e.Stamp)
	if err != nil {
		c.fail(err)
	}
	return all, err == nil
}

// membersOfAll is members for several keys.
func (c *client) membersOfAll(keys [][]byte, kinds ...collection.Kind) (all []*collection.Collection, ok bool) {
	all = make([]*collection.Collection, len(keys))
	for i, key := range keys {
		if all[i], ok = c.members(key, kinds...); !ok {
			return nil, false
		}
	}
	return all, true
}

// edit changes the collection of a key. f may be called several times, see update, and returns
// a Redis error or "". It may run under a lock of the region, so it must not read other keys or
// keep the edit's base or its values. If edit returns false the caller must not answer.
func (c *client) edit(key []byte, kind collection.Kind, event string, f func(e *collection.Edit) (bad string)) bool {
	if c.series.editor != nil {
		return c.editInSeries(kind, f)
	}
	p := c.at(key)
	scans := event == "lrem" || event == "linsert" // too slow to run under a lock
	if !scans && c.editInMemory(p, kind, f) {
		return true
	}
	var bad string
	err := c.update(p, func(old cache.Element, found bool) change {
		var e *collection.Edit
		if e, bad = beginEdit(&old, found, kind); bad == "" {
			bad = f(e)
		}
		switch {
		case bad != "" || !e.Changed():
			return change{}
		case e.Len() == 0 && !p.r.traced:
			return change{do: found, remove: true, event: event}
		}
		return change{do: true, value: e.Value(), attr: p.r.keepLife(&old, found), event: event}
	})
	if err != nil {
		c.fail(err)
		return false
	}
	return c.valid(bad)
}

func beginEdit(old *cache.Element, found bool, kind collection.Kind) (e *collection.Edit, bad string) {
	if !found {
		return collection.Empty(kind).Edit(), ""
	}
	if collection.KindOf(&old.Value) != kind {
		return nil, errType
	}
	e, err := collection.EditOf(old.Value, old.Stamp)
	if err != nil {
		return nil, "ERR " + err.Error()
	}
	return e, ""
}

// editCounting is edit for commands that answer with the number that f returns.
func (c *client) editCounting(key []byte, kind collection.Kind, event string, f func(e *collection.Edit) int) {
	n := 0
	if c.edit(key, kind, event, func(e *collection.Edit) string { n = f(e); return "" }) {
		c.out.Int(int64(n))
	}
}

// store replaces a key by a new collection, or removes it if that is empty, and answers with the
// number of members.
func (c *client) store(key []byte, event string, e *collection.Edit) {
	c.storeValue(key, event, e.Value(), e.Len())
}

func (c *client) storeValue(key []byte, event string, v cache.Value, length int) {
	cmd := cache.Command{Op: cache.Remove}
	if length > 0 {
		cmd = cache.Command{Op: cache.Put, Value: v, Caller: c.causing(event)}
	}
	if _, err := c.do(c.at(key).keep(), cmd); err != nil {
		c.fail(err)
		return
	}
	c.out.Int(int64(length))
}

// cardinality returns SCARD, ZCARD or LLEN.
func cardinality(kind collection.Kind) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		c.view(args[1], kind, func(all *collection.Collection) { c.out.Int(int64(all.Len())) })
	}
}

// removeMembers returns HDEL, SREM or ZREM.
func removeMembers(kind collection.Kind, event string) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		c.editCounting(args[1], kind, event, func(e *collection.Edit) (n int) {
			for _, name := range args[2:] {
				if e.Remove(text(name)) {
					n++
				}
			}
			return n
		})
	}
}

// removeRanks removes the members of the ranks [from, to) and counts them.
func removeRanks(e *collection.Edit, from, to int) int {
	for m := range e.Base().Range(from, to, false) {
		e.Remove(m.Name)
	}
	return to - from
}

// pop removes up to n members from an end of a list or a sorted set, the outermost first.
func (c *client) pop(key []byte, kind collection.Kind, end collection.End, n int) (popped []*collection.Member, found, ok bool) {
	ok = c.edit(key, kind, popEvent(kind, end), func(e *collection.Edit) string {
		all := e.Base()
		popped, found = c.popped[:0], all.Len() > 0
		for i := range min(n, all.Len()) {
			if end == collection.Tail {
				i = all.Len() - 1 - i
			}
			popped = append(popped, e.RemoveAt(i))
		}
		return ""
	})
	return popped, found, ok
}

// span turns the inclusive indexes of Redis, which count from the end if negative, into the
// ranks [from, to) of n members.
func span(start, stop int64, n int) (from, to int) {
	if start < 0 {
		start = max(start+int64(n), 0)
	}
	if stop < 0 {
		stop += int64(n)
	}
	if stop = min(stop, int64(n)-1); start > stop {
		return 0, 0
	}
	return int(start), int(stop) + 1
}

// writeValue writes the value of a member; that of a sorted set is its score.
func (c *client) writeValue(kind collection.Kind, value string) {
	if kind == collection.SortedSet {
		c.out.Double(collection.ParseScore(value))
	} else {
		c.out.Bulk(value)
	}
}

// writeMembers answers with n names, or names and values: pairs in RESP3, one array in RESP2.
func (c *client) writeMembers(kind collection.Kind, n int, members iter.Seq[*collection.Member], values bool) {
	if values && !c.out.RESP3 {
		n *= 2
	}
	from := len(c.out.B)
	c.out.Array(n)
	for m := range members {
		if values && c.out.RESP3 {
			c.out.Array(2)
		}
		if c.out.Bulk(m.Name); values {
			c.writeValue(kind, m.Value)
		}
		if c.tooLong(from) {
			return
		}
	}
}

// addMember writes a member. In a replicated region it is written again even if it is there, so
// that this write beats an earlier removal that has not arrived yet.
func addMember(e *collection.Edit, name, value string, again bool) {
	if !again {
		if old, has := e.Get(name); has && old == value {
			return
		}
	}
	e.Set(name, value)
}

func (c *client) bulkOrNull(s string, ok bool) {
	if ok {
		c.out.Bulk(s)
	} else {
		c.out.Null()
	}
}

func (c *client) writeWords(words []string) {
	c.out.Array(len(words))
	for _, w := range words {
		c.out.Bulk(w)
	}
}
