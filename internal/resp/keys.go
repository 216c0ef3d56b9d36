// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

func (c *client) runDel(args [][]byte) {
	n := int64(0)
	for _, a := range args[1:] {
		p := c.at(a).keep()
		_, elsewhere := c.fetched[p]
		rep, err := c.do(p, cache.Command{Op: cache.Remove})
		if err != nil {
			c.fail(err)
			return
		}
		if rep.Found || elsewhere {
			n++
		}
	}
	c.out.Int(n)
}

func (c *client) runExists(args [][]byte) {
	n := int64(0)
	for _, a := range args[1:] {
		if _, ok := c.get(c.at(a)); ok {
			n++
		}
	}
	c.out.Int(n)
}

func (c *client) runType(args [][]byte) {
	if e, ok := c.get(c.at(args[1])); ok {
		c.out.Simple(collection.KindOf(&e.Value).String())
	} else {
		c.out.Simple("none")
	}
}

// runObject answers with the names that Redis has for the general form of each type. Reads are
// recorded only where a policy or an idle time needs them, so IDLETIME counts from the last write.
func (c *client) runObject(args [][]byte) {
	what := strings.ToLower(text(args[1]))
	if len(args) != 3 || !slices.Contains(c.f.table["OBJECT"].subcommands(), what) {
		c.otherwise(args)
		return
	}
	switch e, ok := c.get(c.at(args[2])); {
	case !ok:
		c.out.Null()
	case what == "encoding":
		c.out.Bulk([...]string{"raw", "hashtable", "hashtable", "skiplist", "quicklist", "stream"}[collection.KindOf(&e.Value)])
	case what == "idletime":
		c.out.Int(max(c.now-e.Stamp.UnixMilli(), 0) / 1000)
	case what == "refcount":
		c.out.Int(1)
	default:
		c.out.Error("ERR An LFU maxmemory policy is not selected, access frequency not tracked.")
	}
}

// runMemory is MEMORY USAGE. Sizes are known, so SAMPLES has no effect.
func (c *client) runMemory(args [][]byte) {
	if len(args) < 3 || !isWord(args[1], "usage") {
		c.otherwise(args)
		return
	}
	if len(args) > 3 {
		if !c.require(len(args) == 5 && isWord(args[3], "samples"), errSyntax) {
			return
		}
		if n, ok := c.integer(args[4]); !ok || !c.require(n >= 0, errSyntax) {
			return
		}
	}
	if e, ok := c.get(c.at(args[2])); ok {
		c.out.Int(int64(len(args[2]) + e.Value.Size()))
	} else {
		c.out.Null()
	}
}

// expire is EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT.
func (c *client) expire(args [][]byte, unit int64, absolute bool) {
	when, bad := parseWhen(args[3:])
	if bad != "" {
		c.out.Error(bad)
		return
	}
	n, ok := wire.ParseInt(args[2])
	if !ok {
		c.out.Error(errInteger)
		return
	}
	p := c.at(args[1])
	at, bad := p.r.moment(n, unit, absolute, "ERR invalid expire time in '"+strings.ToLower(string(args[0]))+"' command")
	if bad != "" {
		c.out.Error(bad)
		return
	}
	done := false
	err := c.update(p, func(e cache.Element, found bool) change {
		if done = found && p.r.applies(when, &e, at); !done {
			return change{}
		}
		return p.r.retime(&e, at, false)
	})
	if err != nil {
		c.fail(err)
		return
	}
	c.out.IntOf(done)
}

// A condition is one of the options of EXPIRE.
type condition struct{ nx, xx, gt, lt bool }

func parseWhen(args [][]byte) (w condition, bad string) {
	for _, a := range args {
		switch strings.ToLower(string(a[:min(len(a), 16)])) {
		case "nx":
			w.nx = true
		case "xx":
			w.xx = true
		case "gt":
			w.gt = true
		case "lt":
			w.lt = true
		default:
			return w, "ERR Unsupported option " + string(a[:min(len(a), 64)])
		}
	}
	switch {
	case w.nx && (w.xx || w.gt || w.lt):
		return w, "ERR NX and XX, GT or LT options at the same time are not compatible"
	case w.gt && w.lt:
		return w, "ERR GT and LT options at the same time are not compatible"
	}
	return w, ""
}

// applies reports whether a condition allows to set a lifetime. The region's default lifetime
// counts as none.
func (r *region) applies(w condition, e *cache.Element, at int64) bool {
	has, own := until(e)
	own = own && r.hasOwnLife(e)
	switch {
	case w.nx && own, w.xx && !own, w.gt && (!own || at <= has), w.lt && own && at >= has:
		return false
	}
	return true
}

func (c *client) runExpire(args [][]byte)    { c.expire(args, seconds, false) }
func (c *client) runPExpire(args [][]byte)   { c.expire(args, millis, false) }
func (c *client) runExpireAt(args [][]byte)  { c.expire(args, seconds, true) }
func (c *client) runPExpireAt(args [][]byte) { c.expire(args, millis, true) }

// life answers with when a key expires, in the form that show computes.
func (c *client) life(key []byte, show func(now, at int64) int64) {
	p := c.at(key)
	e, ok := c.get(p)
	if !ok {
		c.out.Int(-2)
		return
	}
	at, ok := until(&e)
	if !ok {
		c.out.Int(-1)
		return
	}
	c.out.Int(show(p.r.Now(), at))
}

func (c *client) runTTL(args [][]byte) {
	c.life(args[1], func(now, at int64) int64 { return (max(at-now, 0) + 500) / 1000 })
}
func (c *client) runPTTL(args [][]byte) {
	c.life(args[1], func(now, at int64) int64 { return max(at-now, 0) })
}
func (c *client) runExpireTime(args [][]byte) {
	c.life(args[1], func(_, at int64) int64 { return (at - c.at(args[1]).r.ahead() + 500) / 1000 })
}
func (c *client) runPExpireTime(args [][]byte) {
	c.life(args[1], func(_, at int64) int64 { return at - c.at(args[1]).r.ahead() })
}

func (c *client) runPersist(args [][]byte) {
	p := c.at(args[1])
	done := false
	err := c.update(p, func(e cache.Element, found bool) change {
		if !found {
			done = false
			return change{}
		}
		ch := p.r.retime(&e, 0, true)
		done = ch.do
		return ch
	})
	if err != nil {
		c.fail(err)
		return
	}
	c.out.IntOf(done)
}

// runFlushDB clears the database's own region. Keys with a mapped prefix belong to every
// database, and their region may be another database's too: they stay.
func (c *client) runFlushDB(args [][]byte) { c.flushRegions(args, []*region{c.db.base}) }

func (c *client) runFlushAll(args [][]byte) {
	c.f.openUsed()
	c.flushRegions(args, c.f.regions())
}

func (c *client) flushRegions(args [][]byte, regions []*region) {
	if len(args) > 2 || len(args) == 2 && !isWord(args[1], "async") && !isWord(args[1], "sync") {
		c.out.Error(errSyntax)
		return
	}
	for _, r := range regions {
		if _, err := c.do(place{r: r}, cache.Command{Op: cache.RemoveAll}); err != nil {
			c.fail(err)
			return
		}
	}
	c.out.OK()
}
