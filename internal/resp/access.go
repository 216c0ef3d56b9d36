// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"maps"
	"slices"

	"lateral/cache"
)

// get returns the live element of a key.
func (c *client) get(p place) (e cache.Element, ok bool) {
	e, ok = p.r.Get(c.now, p.name)
	if c.script != nil {
		c.script.saw(p, e.Stamp)
	}
	if !ok && len(c.fetched) > 0 {
		e, ok = c.fetched[p]
	}
	if ok && e.Value.Form == cache.FormHash && !hasFields(e.Value.Bytes) {
		return cache.Element{}, false
	}
	if ok {
		c.tally.hits++
	} else {
		c.tally.misses++
	}
	return e, ok
}

// do carries out a write command.
func (c *client) do(p place, cmd cache.Command) (cache.Reply, error) {
	c.writes(p.r)
	cmd.Key, cmd.Caller, cmd.More = p.name, cmd.Caller|c.caller, c.more(p.r)
	if cmd.Value.Form == cache.FormCollection {
		c.f.waiters.written(p) // they are served when this client has released the gate
	}
	if len(c.fetched) > 0 && cmd.Op != cache.Expire {
		delete(c.fetched, p) // later commands of a transaction must not find it
		if cmd.Op == cache.RemoveAll {
			maps.DeleteFunc(c.fetched, func(at place, _ cache.Element) bool { return at.r == p.r })
		}
	}
	if c.script != nil {
		return c.script.do(p, cmd)
	}
	return p.r.Do(c.ctx, cmd)
}

// writes records that a region is about to be written to.
func (c *client) writes(r *region) {
	if r.acks && !slices.Contains(c.wrote, r) {
		if len(c.wrote) == 0 {
			c.wroteAt = c.now
		}
		c.wrote = append(c.wrote, r)
	}
	if c.f.watchers.all.Load() != nil && !slices.Contains(c.changed, r) {
		c.changed = append(c.changed, r)
	}
	if r.waits {
		c.mayWait()
	}
	if !slices.Contains(c.written, r) {
		c.written = append(c.written, r)
	}
}

// looksBack reports whether the result of a SET depends on the old value. If not, the command
// need not fetch what memory lacks, so creating a session does not wait for peers.
func looksBack(args [][]byte) bool {
	return slices.ContainsFunc(args[3:], func(a []byte) bool {
		return isWord(a, "nx") || isWord(a, "xx") || isWord(a, "get") || isWord(a, "keepttl")
	})
}

// fetch loads what memory lacks from disks, remote tiers or peers, if the region's settings
// allow it. It runs before the command, which holds the gate and must not wait. It returns
// false if the values exceed what one request may hold in memory.
func (c *client) fetch(cmd *command, args [][]byte) bool {
	if !c.db.base.asks && len(c.f.prefixes) == 0 {
		return true
	}
	for i := range cmd.keys(args) {
		p := c.at(args[i])
		if !p.r.asks || cmd.name == "SET" && !looksBack(args) {
			continue
		}
		if _, ok := p.r.Get(p.r.Now(), p.name); ok {
			continue
		}
		c.mayWait()
		p = p.keep()
		rep, err := p.r.Do(c.ctx, cache.Command{Op: cache.Get, Key: p.name})
		if err != nil || !rep.Found {
			continue // a peer that does not answer is a miss
		}
		if c.fetched == nil {
			c.fetched = map[place]cache.Element{}
		}
		c.fetched[p] = rep.Element
		if c.fetchedBytes += rep.Element.Value.Size(); c.fetchedBytes > c.f.c.AnswerLimit {
			return false
		}
	}
	return true
}

// finish waits for the acknowledgements of what was written. If they do not come, the answer,
// which begins at the given byte of the output, is replaced by an error.
func (c *client) finish(from int) {
	if c.fetchedBytes > 0 || len(c.fetched) > 0 {
		clear(c.fetched)
		c.fetchedBytes = 0
	}
	if len(c.wrote) == 0 {
		return
	}
	c.mayWait()
	for _, r := range c.wrote {
		if err := r.AwaitSince(c.ctx, c.wroteAt); err != nil {
			c.out.B = c.out.B[:from]
			c.out.Error("NOREPLICAS " + err.Error())
			break
		}
	}
	c.wrote = c.wrote[:0]
}
