// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/collection"
)

// The commands that take members from an end of a list or a sorted set, and their blocking forms.

// popList returns LPOP or RPOP.
func popList(end collection.End) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		if len(args) > 3 {
			c.out.Error(wrongNumber(text(args[0])))
			return
		}
		n, ok := c.optionalCount(args)
		if !ok {
			return
		}
		switch popped, found, ok := c.pop(args[1], collection.List, end, n); {
		case !ok:
		case found && len(args) == 2:
			c.writePopped(collection.List, popped[0])
		case found:
			c.writeAllPopped(collection.List, popped)
		case len(args) == 2:
			c.out.Null()
		default:
			c.out.NullArray()
		}
	}
}

// popSorted returns ZPOPMIN or ZPOPMAX.
func popSorted(end collection.End) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		n, ok := c.optionalCount(args)
		if !ok {
			return
		}
		switch popped, found, ok := c.pop(args[1], collection.SortedSet, end, n); {
		case !ok:
		case found && len(args) == 2:
			c.out.Array(2)
			c.writePopped(collection.SortedSet, popped[0])
		default:
			c.writeMembers(collection.SortedSet, len(popped), slices.Values(popped), true)
		}
	}
}

// writePopped writes an item of a list, or a member of a sorted set and its score.
func (c *client) writePopped(kind collection.Kind, m *collection.Member) {
	if kind == collection.SortedSet {
		c.out.Bulk(m.Name)
	}
	c.writeValue(kind, m.Value)
}

func (c *client) writeAllPopped(kind collection.Kind, popped []*collection.Member) {
	c.out.Array(len(popped))
	for _, m := range popped {
		if kind == collection.SortedSet {
			c.out.Array(2)
		}
		c.writePopped(kind, m)
	}
}

// popBlocking returns BLPOP, BRPOP, BZPOPMIN or BZPOPMAX.
func popBlocking(kind collection.Kind, end collection.End) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		timeout, ok := c.seconds(args[len(args)-1])
		if !ok {
			return
		}
		r := blockingRead{keys: args[1 : len(args)-1], kind: kind, blocks: true, timeout: timeout, try: func(c *client, key []byte) bool {
			popped, found, ok := c.pop(key, kind, end, 1)
			if ok && found {
				if kind == collection.SortedSet {
					c.out.Array(3)
				} else {
					c.out.Array(2)
				}
				c.out.Bytes(key)
				c.writePopped(kind, popped[0])
			}
			return found || !ok
		}}
		if !c.readOrBlock(r) {
			c.out.NullArray()
		}
	}
}

// popMany returns LMPOP or ZMPOP, or their blocking forms. head and tail name the ends.
func popMany(kind collection.Kind, head, tail string, blocks bool) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		rest := args[1:]
		if blocks {
			rest = args[2:]
		}
		keys, ok := c.count(rest[0], 1, errNumKeys)
		if rest = rest[1:]; !ok || !c.require(keys < len(rest), errSyntax) {
			return
		}
		end, ok := c.whichEnd(rest[keys], head, tail)
		n, options := 1, rest[keys+1:]
		if ok && len(options) > 1 && isWord(options[0], "count") {
			n, ok = c.count(options[1], 1, "ERR count should be greater than 0")
			options = options[2:]
		}
		r := blockingRead{keys: rest[:keys], kind: kind, blocks: blocks, try: func(c *client, key []byte) bool {
			popped, found, ok := c.pop(key, kind, end, n)
			if ok && found {
				c.out.Array(2)
				c.out.Bytes(key)
				c.writeAllPopped(kind, popped)
			}
			return found || !ok
		}}
		if ok = ok && c.require(len(options) == 0, errSyntax); ok && blocks {
			r.timeout, ok = c.seconds(args[1])
		}
		if ok && !c.readOrBlock(r) {
			c.out.NullArray()
		}
	}
}

// runLMove is LMOVE, BLMOVE, RPOPLPUSH and BRPOPLPUSH, which differ in their number of arguments.
func (c *client) runLMove(args [][]byte) {
	from, to, rest, ok := collection.Tail, collection.Head, args[3:], true
	if len(rest) >= 2 {
		if from, ok = c.whichEnd(rest[0], "left", "right"); ok {
			to, ok = c.whichEnd(rest[1], "left", "right")
		}
		rest = rest[2:]
	}
	r := blockingRead{keys: args[1:2], destination: args[2], kind: collection.List, blocks: len(rest) > 0, try: func(c *client, key []byte) bool {
		return c.moveItem(key, args[2], from, to)
	}}
	if ok && r.blocks {
		r.timeout, ok = c.seconds(rest[0])
	}
	if ok && !c.readOrBlock(r) {
		c.out.Null()
	}
}

// moveItem pushes before it removes: a write that fails loses nothing. It reports whether it has
// answered.
func (c *client) moveItem(source, destination []byte, from, to collection.End) bool {
	list, ok := c.members(source, collection.List)
	if !ok || list.Len() == 0 {
		return !ok
	}
	m := list.At(0)
	if from == collection.Tail {
		m = list.At(list.Len() - 1)
	}
	if c.edit(destination, collection.List, pushEvent(to), func(e *collection.Edit) string { e.Push(to, m.Value); return "" }) &&
		c.edit(source, collection.List, popEvent(collection.List, from), func(e *collection.Edit) string { e.Remove(m.Name); return "" }) {
		c.out.Bulk(m.Value)
	}
	return true
}
