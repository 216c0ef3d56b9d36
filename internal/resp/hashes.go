// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"iter"
	"strconv"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/collection"
)

// A hash is the value of a key as commands read it: a small one is searched in its flat form,
// without decoding it.
type hash struct {
	flat  string
	large *collection.Collection
}

func (c *client) hash(key []byte) (h hash, ok bool) {
	e, found := c.get(c.at(key))
	if found && e.Value.Form == cache.FormHash {
		return hash{flat: e.Value.Bytes}, true
	}
	h.large, ok = c.membersOf(&e, found, collection.Hash)
	return h, ok
}

func (h hash) get(name []byte) (value string, ok bool) {
	if h.large != nil {
		return h.large.Get(text(name))
	}
	return fields.Lookup(h.flat, text(name))
}

func (h hash) len() int {
	if h.large != nil {
		return h.large.Len()
	}
	return fields.Count(h.flat)
}

func (h hash) all() (iter.Seq2[string, string], error) {
	if h.large == nil {
		decoded, err := fields.Decode(h.flat, cache.Stamp{})
		return decoded.All(), err
	}
	return func(yield func(name, value string) bool) {
		for _, m := range listed(h.large) {
			if !yield(m.Name, m.Value) {
				return
			}
		}
	}, nil
}

func (c *client) hset(args [][]byte) (added int, ok bool) {
	if len(args)%2 != 0 {
		c.out.Error(wrongNumber(string(args[0])))
		return 0, false
	}
	ok = c.edit(args[1], collection.Hash, "hset", func(e *collection.Edit) string {
		before := e.Len()
		for i := 2; i < len(args); i += 2 {
			e.Set(text(args[i]), text(args[i+1]))
		}
		added = e.Len() - before
		return ""
	})
	return added, ok
}

func (c *client) runHSet(args [][]byte) {
	if added, ok := c.hset(args); ok {
		c.out.Int(int64(added))
	}
}

func (c *client) runHMSet(args [][]byte) {
	if _, ok := c.hset(args); ok {
		c.out.OK()
	}
}

func (c *client) runHSetNX(args [][]byte) {
	c.editCounting(args[1], collection.Hash, "hset", func(e *collection.Edit) int {
		if _, has := e.Get(text(args[2])); has {
			return 0
		}
		e.Set(text(args[2]), text(args[3]))
		return 1
	})
}

func (c *client) runHGet(args [][]byte) {
	var long string // is copied after the lock is released
	viewed := c.viewInMemory(args[1], collection.Hash, func(h *collection.Collection) {
		if value, found := h.Get(text(args[2])); len(value) > collection.MaxMutable {
			long = value
		} else {
			c.bulkOrNull(value, found)
		}
	})
	if long != "" {
		c.out.Bulk(long)
	}
	if viewed {
		return
	}
	if h, ok := c.hash(args[1]); ok {
		c.bulkOrNull(h.get(args[2]))
	}
}

func (c *client) runHMGet(args [][]byte) {
	h, ok := c.hash(args[1])
	if !ok {
		return
	}
	from := len(c.out.B)
	c.out.Array(len(args) - 2)
	for _, name := range args[2:] {
		if c.bulkOrNull(h.get(name)); c.tooLong(from) {
			return
		}
	}
}

func (c *client) runHGetAll(args [][]byte) { c.writeFields(args[1], true, true) }
func (c *client) runHKeys(args [][]byte)   { c.writeFields(args[1], true, false) }
func (c *client) runHVals(args [][]byte)   { c.writeFields(args[1], false, true) }

func (c *client) writeFields(key []byte, names, values bool) {
	h, ok := c.hash(key)
	if !ok {
		return
	}
	all, err := h.all()
	switch {
	case err != nil:
		c.fail(err)
		return
	case names && values:
		c.out.Map(h.len())
	default:
		c.out.Array(h.len())
	}
	for name, value := range all {
		if names {
			c.out.Bulk(name)
		}
		if values {
			c.out.Bulk(value)
		}
	}
}

func (c *client) runHLen(args [][]byte) {
	if h, ok := c.hash(args[1]); ok {
		c.out.Int(int64(h.len()))
	}
}

func (c *client) runHExists(args [][]byte) {
	if h, ok := c.hash(args[1]); ok {
		_, has := h.get(args[2])
		c.out.IntOf(has)
	}
}

func (c *client) runHStrlen(args [][]byte) {
	if h, ok := c.hash(args[1]); ok {
		v, _ := h.get(args[2])
		c.out.Int(int64(len(v)))
	}
}

func (c *client) runHIncrBy(args [][]byte) {
	n, ok := c.integer(args[3])
	var sum int64
	ok = ok && c.edit(args[1], collection.Hash, "hincrby", func(e *collection.Edit) (bad string) {
		old, has := e.Get(text(args[2]))
		sum, bad = plus(old, has, n, "ERR hash value is not an integer")
		e.Set(text(args[2]), strconv.FormatInt(sum, 10))
		return bad
	})
	if ok {
		c.out.Int(sum)
	}
}

func (c *client) runHIncrByFloat(args [][]byte) {
	n, ok := parseFloat(string(args[3]))
	if !c.require(ok || !isInfinite(args[3]), "ERR value is NaN or Infinity") || !c.require(ok, errFloat) {
		return
	}
	var sum string
	ok = c.edit(args[1], collection.Hash, "hincrbyfloat", func(e *collection.Edit) (bad string) {
		old, has := e.Get(text(args[2]))
		sum, bad = plusFloat(old, has, n, "ERR hash value is not a float")
		e.Set(text(args[2]), sum)
		return bad
	})
	if ok {
		c.out.Bulk(sum)
	}
}
