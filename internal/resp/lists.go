// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"iter"

	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

// pushTo returns LPUSH or RPUSH, or with existing LPUSHX or RPUSHX.
func pushTo(end collection.End, existing bool) func(*client, [][]byte) {
	return func(c *client, args [][]byte) {
		c.editCounting(args[1], collection.List, pushEvent(end), func(e *collection.Edit) int {
			if !existing || e.Len() > 0 {
				for _, value := range args[2:] {
					e.Push(end, text(value))
				}
			}
			return e.Len()
		})
	}
}

func (c *client) runLRange(args [][]byte) {
	start, stop, ok := c.integers(args[2], args[3])
	if !ok {
		return
	}
	if list, ok := c.members(args[1], collection.List); ok {
		from, to := span(start, stop, list.Len())
		c.out.Array(to - from)
		for m := range list.Range(from, to, false) {
			c.out.Bulk(m.Value)
		}
	}
}

// item returns the item at an index, nil if there is none.
func item(list *collection.Collection, index []byte) (m *collection.Member, bad string) {
	i, ok := wire.ParseInt(index)
	if !ok && list.Len() > 0 { // as Redis, which looks for the key first
		return nil, errInteger
	}
	if from, to := span(i, i, list.Len()); from < to {
		return list.At(from), ""
	}
	return nil, ""
}

func (c *client) runLIndex(args [][]byte) {
	list, ok := c.members(args[1], collection.List)
	if !ok {
		return
	}
	if m, bad := item(list, args[2]); m != nil {
		c.out.Bulk(m.Value)
	} else if c.valid(bad) {
		c.out.Null()
	}
}

func (c *client) runLSet(args [][]byte) {
	ok := c.edit(args[1], collection.List, "lset", func(e *collection.Edit) string {
		if e.Len() == 0 {
			return errNoKey
		}
		m, bad := item(e.Base(), args[2])
		if m == nil {
			return cmp.Or(bad, "ERR index out of range")
		}
		e.Set(m.Name, text(args[3]))
		return ""
	})
	if ok {
		c.out.OK()
	}
}

// occurrences yields index and item wherever a value is among the first or last n items.
func occurrences(list *collection.Collection, value []byte, n int, fromTail bool) iter.Seq2[int, *collection.Member] {
	return func(yield func(int, *collection.Member) bool) {
		from, index, step := 0, 0, 1
		if fromTail {
			from, index, step = list.Len()-n, list.Len()-1, -1
		}
		for m := range list.Range(from, from+n, fromTail) {
			if m.Value == text(value) && !yield(index, m) {
				return
			}
			index += step
		}
	}
}

func (c *client) runLInsert(args [][]byte) {
	side, ok := c.whichEnd(args[2], "before", "after")
	if !ok {
		return
	}
	c.editCounting(args[1], collection.List, "linsert", func(e *collection.Edit) int {
		if e.Len() == 0 {
			return 0
		}
		for i := range occurrences(e.Base(), args[3], e.Len(), false) {
			if side == collection.Tail {
				i++
			}
			e.Insert(i, text(args[4]))
			return e.Len()
		}
		return -1
	})
}

func (c *client) runLRem(args [][]byte) {
	count, ok := c.integer(args[2])
	if !ok {
		return
	}
	c.editCounting(args[1], collection.List, "lrem", func(e *collection.Edit) (n int) {
		for _, m := range occurrences(e.Base(), args[3], e.Len(), count < 0) {
			e.Remove(m.Name)
			if n++; int64(n) == max(count, -count) {
				break
			}
		}
		return n
	})
}

func (c *client) runLTrim(args [][]byte) {
	start, stop, ok := c.integers(args[2], args[3])
	ok = ok && c.edit(args[1], collection.List, "ltrim", func(e *collection.Edit) string {
		from, to := span(start, stop, e.Len())
		removeRanks(e, to, e.Len())
		removeRanks(e, 0, from)
		return ""
	})
	if ok {
		c.out.OK()
	}
}

func (c *client) runLPos(args [][]byte) {
	rank, count, within, ok := int64(1), -1, 0, true
	for i := 3; ok && i < len(args); i += 2 {
		switch more := i+1 < len(args); {
		case more && isWord(args[i], "rank"):
			rank, ok = c.negatable(args[i+1])
			ok = ok && c.require(rank != 0, "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list")
		case more && isWord(args[i], "count"):
			count, ok = c.count(args[i+1], 0, "ERR COUNT can't be negative")
		case more && isWord(args[i], "maxlen"):
			within, ok = c.count(args[i+1], 0, "ERR MAXLEN can't be negative")
		default:
			ok = c.valid(errSyntax)
		}
	}
	if !ok {
		return
	}
	list, ok := c.members(args[1], collection.List)
	if !ok {
		return
	}
	var found []int
	skip := max(rank, -rank)
	for i := range occurrences(list, args[2], cmp.Or(within, list.Len()), rank < 0) {
		if skip--; skip > 0 {
			continue
		}
		if found = append(found, i); count != 0 && len(found) >= count {
			break
		}
	}
	if count >= 0 {
		c.out.Array(len(found))
	} else if len(found) == 0 {
		c.out.Null()
	}
	for _, i := range found {
		c.out.Int(int64(i))
	}
}
