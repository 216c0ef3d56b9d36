// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math"
	"strconv"

	"lateral/cache"
	"lateral/internal/resp/wire"
)

func (c *client) runIncr(args [][]byte) { c.add(args[1], 1) }
func (c *client) runDecr(args [][]byte) { c.add(args[1], -1) }

func (c *client) runIncrBy(args [][]byte) {
	n, ok := wire.ParseInt(args[2])
	if !ok {
		c.out.Error(errInteger)
		return
	}
	c.add(args[1], n)
}

func (c *client) runDecrBy(args [][]byte) {
	n, ok := wire.ParseInt(args[2])
	switch {
	case !ok:
		c.out.Error(errInteger)
	case n == math.MinInt64:
		c.out.Error("ERR decrement would overflow")
	default:
		c.add(args[1], -n)
	}
}

func (c *client) add(key []byte, n int64) {
	p := c.at(key)
	var sum int64
	var bad string
	if m := c.memoryToWrite(p.r); m != nil && m.Count(c.now, p.name, c.loop != nil, func(old string) (int64, bool) {
		sum, bad = plus(old, true, n, errInteger)
		return sum, bad == ""
	}) {
		c.tally.hits++
		c.wroteMemory(p.r)
		c.out.Int(sum)
		return
	}
	err := c.update(p, func(e cache.Element, found bool) change {
		if bad = ""; found && !isText(&e) {
			bad = errType
			return change{}
		}
		if sum, bad = plus(textOf(&e), found, n, errInteger); bad != "" {
			return change{}
		}
		ch := change{do: true, attr: p.r.keepLife(&e, found), event: "incrby"}
		ch.value, bad = alike(&e, found, strconv.FormatInt(sum, 10))
		ch.do = bad == ""
		return ch
	})
	switch {
	case err != nil:
		c.fail(err)
	case bad != "":
		c.out.Error(bad)
	default:
		c.out.Int(sum)
	}
}

func (c *client) runIncrByFloat(args [][]byte) {
	p := c.at(args[1])
	n, ok := parseFloat(string(args[2]))
	if !ok {
		// As Redis does, check the type first.
		e, found := c.get(p)
		_, number := parseFloat(textOf(&e))
		switch {
		case found && !isText(&e):
			c.out.Error(errType)
		case (!found || number) && isInfinite(args[2]):
			c.out.Error("ERR increment would produce NaN or Infinity")
		default:
			c.out.Error(errFloat)
		}
		return
	}
	var sum, bad string
	err := c.update(p, func(e cache.Element, found bool) change {
		if bad = ""; found && !isText(&e) {
			bad = errType
			return change{}
		}
		if sum, bad = plusFloat(textOf(&e), found, n, errFloat); bad != "" {
			return change{}
		}
		ch := change{do: true, attr: p.r.keepLife(&e, found), event: "incrbyfloat"}
		ch.value, bad = alike(&e, found, sum)
		sum = textOf(&cache.Element{Value: ch.value}) // 3 is 3.0 in a Double
		ch.do = bad == ""
		return ch
	})
	switch {
	case err != nil:
		c.fail(err)
	case bad != "":
		c.out.Error(bad)
	default:
		c.out.Bulk(sum)
	}
}
