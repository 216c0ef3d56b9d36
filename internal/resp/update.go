// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"time"

	"lateral/cache"
)

// What Redis answers, word for word, where clients look at it.
const (
	errType    = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errSyntax  = "ERR syntax error"
	errInteger = "ERR value is not an integer or out of range"
	errNoKey   = "ERR no such key"
	errNumKeys = "ERR numkeys should be greater than 0"
	errFloat   = "ERR value is not a valid float"
)

// maxTries limits how often a command that reads and writes is repeated because the key was
// written in between.
const maxTries = 1000

// optimisticTries is the number of conflicts after which a command excludes the other clients.
// A slow one, such as LREM on a long list, would never win against a stream of quick ones.
const optimisticTries = 4

var errBusy = errors.New("the key is being written by others all the time; try again")

// A change is the result of an update: nothing, a put, or a removal.
type change struct {
	do     bool
	remove bool
	value  cache.Value
	attr   *cache.Attributes // nil: the region's own
	expire bool              // only the lifetime in attr is set; the value stays
	event  string            // its keyspace event; "": set or del
}

// update reads a key, calls decide with it, and carries out the change that decide returns,
// unless the key was written in between, on this node or elsewhere: then it starts again.
// decide may be called several times; it must not write an answer until update has returned
// nil.
func (c *client) update(p place, decide func(e cache.Element, found bool) change) error {
	p = p.keep()
	e, found := c.get(p)
	here := found
	if len(c.fetched) > 0 { // an element that was fetched is not what the write will find in memory
		_, here = p.r.Get(c.now, p.name)
	}
	exclusive := false
	defer func() {
		if exclusive {
			c.f.gate.Unlock()
			c.enter()
		}
	}()
	for try := range maxTries {
		if try == optimisticTries && c.inside {
			c.lock()
			exclusive = true
		}
		ch := decide(e, found)
		if !ch.do {
			return nil
		}
		seen := cache.Stamp{}
		if here {
			seen = e.Stamp
		}
		cmd := cache.Command{Op: cache.Put, Value: ch.value, Attr: ch.attr, Seen: &seen, Caller: c.causing(ch.event)}
		switch {
		case ch.remove:
			cmd.Op = cache.Remove
		case ch.expire:
			cmd.Op, cmd.SeenAttr, cmd.Value = cache.Expire, e.Attr, cache.Value{}
			if !here {
				cmd.Value, cmd.Stamp, cmd.Accessed = e.Value, e.Stamp, e.Accessed
			}
		}
		rep, err := c.do(p, cmd)
		if err != nil || !rep.Conflict {
			return err
		}
		e, here = rep.Element, rep.Found
		found = here && (e.Value.Form != cache.FormHash || hasFields(e.Value.Bytes))
	}
	return errBusy
}

// rest returns attributes with which a key of a region expires when e does.
func (r *region) rest(e *cache.Element, in *region) *cache.Attributes {
	at, ok := until(e)
	if !ok || !r.hasOwnLife(e) {
		return nil
	}
	return in.lasting(r.Now(), at)
}

// until returns when an element expires if it is not read, in ms since 1970; ok is false if it
// does not.
func until(e *cache.Element) (at int64, ok bool) {
	a := e.Attr
	if a == nil || a.Eternal {
		return 0, false
	}
	if a.MaxLife > 0 {
		at, ok = e.LifeBegan()+a.MaxLife.Milliseconds(), true
	}
	if a.MaxIdle > 0 {
		if idle := max(e.Accessed, e.Stamp.UnixMilli()) + a.MaxIdle.Milliseconds(); !ok || idle < at {
			at, ok = idle, true
		}
	}
	return at, ok
}

// lasting returns the attributes of an element of this region that expires at a given time,
// without the lifetime and idle time of the region.
func (r *region) lasting(now, at int64) *cache.Attributes {
	a := *r.own
	a.Eternal, a.MaxIdle = false, -1
	a.MaxLife = time.Duration(min(max(at-now, 1), maxLife)) * time.Millisecond
	return &a
}

// hasOwnLife reports whether the element was given a lifetime other than the region's.
func (r *region) hasOwnLife(e *cache.Element) bool {
	return e.Attr != nil && e.Attr != r.own && !e.Attr.Eternal && (e.Attr.MaxLife != r.own.MaxLife || e.Attr.MaxIdle != r.own.MaxIdle || r.own.Eternal)
}

// keepLife returns the attributes for writing an element again without changing when it
// expires. If it had no lifetime of its own, the region's starts again, unless another member
// sets one at the same time.
func (r *region) keepLife(e *cache.Element, found bool) *cache.Attributes {
	switch {
	case !found:
		return nil
	case !r.hasOwnLife(e):
		return r.kept
	}
	return r.own.WithLife(e)
}
