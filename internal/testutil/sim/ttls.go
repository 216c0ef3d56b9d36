// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// This file imitates session libraries that use the Redis protocol. A request reads a session,
// saves it if it changed, and always extends its TTL. Meanwhile, another request of the same user
// may finish or log out on another node.

const sessionLife = time.Hour

// ttls generates a plan with session clients, elements that expire during the run, and hashes that
// are written field by field.
func (m *maker) ttls() {
	region := []string{"Rep", "Ses"}[m.IntN(2)]
	m.p.Set.Regions = []string{region}
	for i := range 1 + m.IntN(3) {
		m.visits(region, fmt.Sprint("u", i))
	}
	for i := range m.IntN(3) {
		m.shortLives(region, fmt.Sprint("x", i))
	}
	for i := range m.IntN(3) {
		m.objects(region, fmt.Sprint("hash", i))
	}
	for range 3 + m.IntN(6) {
		m.add(m.time(), "look")
	}
	m.faults(m.IntN(6), false)
}

// visits adds the requests of one user. Some requests run almost simultaneously on random nodes.
func (m *maker) visits(region, key string) {
	m.save(m.between(0, 300*time.Millisecond), m.node(), region, key)
	for range 4 + m.IntN(12) {
		at := m.time()
		for range 1 + m.pick(60, 30, 10) {
			n := m.node()
			m.add(at, "get", n, region, key)
			switch at += m.between(0, 5*time.Millisecond); m.pick(60, 25, 15) {
			case 1:
				m.save(at, n, region, key)
			case 2:
				m.add(at, "remove", n, region, key)
				continue
			}
			m.add(at+m.between(0, 5*time.Millisecond), "touch", n, region, key, sessionLife)
		}
	}
}

func (m *maker) save(at time.Duration, n int, region, key string) {
	m.next++
	m.add(at, "put", n, region, key, fmt.Sprint("v", m.next), "life="+sessionLife.String())
}

func (m *maker) shortLives(region, key string) {
	life := func() time.Duration {
		if m.chance(15) {
			return 0
		}
		return m.between(100*time.Millisecond, 4*time.Second).Round(time.Millisecond)
	}
	for range 2 + m.IntN(6) {
		if m.chance(50) {
			m.next++
			m.add(m.time(), "put", m.node(), region, key, fmt.Sprint("v", m.next), "life="+life().String())
		} else {
			m.add(m.time(), "touch", m.node(), region, key, life())
		}
	}
}

func (m *maker) objects(region, key string) {
	for range 3 + m.IntN(12) {
		switch m.pick(70, 15, 15) {
		case 0:
			m.next++
			m.add(m.time(), "field", m.node(), region, key, []string{"created", "seen", "user"}[m.IntN(3)], fmt.Sprint("v", m.next))
		case 1:
			m.add(m.time(), "touch", m.node(), region, key, sessionLife)
		default:
			m.add(m.time(), "remove", m.node(), region, key)
		}
	}
}

// isHash reports whether a key is written field by field.
func isHash(key string) bool { return strings.HasPrefix(key, "hash") }

// writeField imitates HSET. It reads the hash, sets the field, and writes the hash back, retrying
// if another write came in between.
func (c *cluster) writeField(o *Op) {
	o.value = o.Args[4]
	store, err := databases.OpenStore(node.OfNode(o.life.node), o.region())
	if err == nil {
		err = store.AwaitLoaded(c.ctx())
	}
	if err != nil {
		o.err = err
		return
	}
	for range 16 {
		rep, err := o.life.node.Do(c.ctx(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: o.region(), Key: o.key()})
		if err != nil {
			o.err = err
			return
		}
		h, seen := fields.Hash{}, cache.Stamp{}
		if rep.Found {
			seen = rep.Element.Stamp
			if h, err = fields.Decode(rep.Element.Value.Bytes, seen); err != nil {
				o.err = err
				return
			}
		}
		if _, err = h.Set(o.Args[3], o.value); err != nil {
			o.err = err
			return
		}
		rep, o.err = o.life.node.Do(c.ctx(), cache.Command{Op: cache.Put, Region: o.region(), Key: o.key(), Value: h.Value(), Seen: &seen})
		if o.stamp = rep.Stamp; !rep.Conflict {
			return
		}
	}
	o.err = fmt.Errorf("%s is written all the time", o.key())
}

// endsBy returns the earliest and the latest time at which the TTL set by the op can expire. ok is
// false if the op set no TTL.
func (o *Op) endsBy(now time.Duration) (first, last time.Duration, ok bool) {
	d, set := o.lasts()
	if !set || d == 0 || o.failed() || o.unserved() {
		return 0, 0, false
	}
	last = o.ret
	if last == 0 || !o.done {
		last = now
	}
	return o.call + d, last + d, true
}

// mayHaveEnded reports whether any TTL that was set on the key may have expired.
func (c *cluster) mayHaveEnded(region, key string) bool {
	for _, o := range c.ops {
		if o.region() != region || len(o.Args) < 3 || o.key() != key {
			continue
		}
		if first, _, ok := o.endsBy(c.now()); ok && first <= c.now() {
			return true
		}
	}
	return false
}

// outlives reports whether an older value may replace a newer value that has expired. This is
// allowed if a fault may have kept the newer write from reaching the older value's writer before
// the expiry. See "lifetimes" in docs/jcs/modes.md.
func (c *cluster) outlives(region, key string, older cache.Stamp, newer *Op) bool {
	first, last, ends := newer.endsBy(c.now())
	if !ends || first > c.now() {
		return false
	}
	return slices.ContainsFunc(c.ops, func(o *Op) bool {
		return o.puts() && o.stamp == older && o.region() == region && o.key() == key && o.life != newer.life &&
			o.life.sightOf(region, key).live.Before(newer.stamp) && c.p.disturbed(newer.life.host, o.life.host, min(o.call, newer.call), last)
	})
}

// disturbed reports whether messages between hosts a and b may have been lost or delayed between
// from and to, by a network fault or a restart.
func (p *Plan) disturbed(a, b int, from, to time.Duration) bool {
	return p.cut(a, b, from, to) || slices.ContainsFunc(p.Steps, func(s Step) bool {
		return slices.Contains([]string{"start", "crash", "exit", "stop"}, s.Verb) && s.At > from-p.Set.LinkTimeout-resyncTime && s.At <= to && (s.node(0) == a || s.node(0) == b)
	})
}

// cut reports whether a network fault may have interrupted the link between hosts a and b between
// from and to.
func (p *Plan) cut(a, b int, from, to time.Duration) bool {
	blocked, holed := false, false
	for _, s := range p.Steps {
		if s.At > to {
			break
		}
		recent := s.At > from-p.Set.LinkTimeout-resyncTime
		switch s.Verb {
		case "part", "block", "reset":
			if x, y := s.node(0), s.node(1); x == a && y == b || x == b && y == a {
				blocked = blocked || s.Verb != "reset"
				if recent {
					return true
				}
			}
		case "hole": // an MTU black hole breaks the link repeatedly
			if x, y := s.node(0), s.node(1); x == a && y == b || x == b && y == a {
				holed = s.number(2) > 0
				if recent {
					return true
				}
			}
		case "heal":
			if len(s.Args) == 0 || s.node(0) == a && s.node(1) == b || s.node(0) == b && s.node(1) == a {
				if blocked && recent {
					return true
				}
				blocked = false
			}
		}
	}
	return blocked || holed
}

// resyncTime is how long two nodes may take to reconnect and catch up on missed changes.
const resyncTime = 5 * time.Second

// checkLife checks the TTL of an element that l holds. The TTL must be no older than any
// acknowledged renewal, and the element must be gone once all TTLs set on it have expired.
func (c *cluster) checkLife(l *incarnation, region, key string, e *cache.Element) {
	var reason *Op // an op that justifies the element still being there
	sets := false
	for _, o := range c.ops {
		if o.region() != region || o.key() != key || !o.puts() && o.Verb != "touch" || o.failed() || o.unserved() {
			continue
		}
		_, last, ends := o.endsBy(c.now())
		if sets = sets || ends; !ends && (o.puts() || o.found || !o.done) || ends && last+time.Second > c.now() {
			reason = o
		}
		if at := c.began.Add(o.call).UnixMilli(); o.Verb == "touch" && o.found && o.stamp == e.Stamp && c.mustSurvive(o) && e.LifeBegan() < at {
			c.reportViolationLocked("lifetimes: %s holds %s of %s with a lifetime of %v, before %s", l, key, region, time.UnixMilli(e.LifeBegan()).Sub(c.began), o)
		}
	}
	if sets && reason == nil {
		c.reportViolationLocked("lifetimes: %s holds %s of %s at %s, and all lifetimes are over", l, key, region, e.Stamp)
	}
}

// checkFields compares the fields of a hash with the recorded writes. Removing a hash may also
// remove fields that other nodes wrote concurrently.
func (c *cluster) checkFields(l *incarnation, region, key string, e cache.Element) {
	h := fields.Hash{}
	if e.Attr != nil {
		var err error
		if h, err = fields.Decode(e.Value.Bytes, e.Stamp); err != nil {
			c.reportViolationLocked("invented: %s holds no hash as %s of %s: %v", l, key, region, err)
			return
		}
	}
	gone := c.newest(region, key, func(o *Op) bool { return o.Verb != "field" && c.mustSurvive(o) })
	for _, name := range []string{"created", "seen", "user"} {
		var must, held *Op
		value, ok := h.Get(name)
		for _, o := range c.ops {
			if o.Verb != "field" || o.region() != region || o.key() != key || o.Args[3] != name || o.stamp.IsZero() {
				continue
			}
			if ok && o.value == value {
				held = o
			}
			if c.mustSurvive(o) && (must == nil || must.stamp.Before(o.stamp)) {
				must = o
			}
		}
		switch {
		case ok && held == nil:
			c.reportViolationLocked("invented: %s holds %s=%s of %s, which nobody wrote", l, name, value, key)
		case ok && must != nil && held.stamp.Before(must.stamp) && !c.removedAround(region, key, must):
			c.reportViolationLocked("no loss: %s holds %s of %s by %s; there was %s", l, name, key, held, must)
		case ok && gone != nil && held.stamp.Before(gone.stamp) && !c.removerNeverMetWriter(region, key, held.stamp, gone):
			c.reportViolationLocked("no resurrection: %s holds %s of %s by %s; there was %s", l, name, key, held, gone)
		case !ok && must != nil && !c.removedAround(region, key, must):
			c.reportViolationLocked("no loss: %s has no %s of %s; there was %s", l, name, key, must)
		}
	}
}

// removedAround reports whether a removal of the hash may have taken the field written by w. That
// is so for a later removal on the same node, and for any removal on another node, which the writer
// may not have received yet.
func (c *cluster) removedAround(region, key string, w *Op) bool {
	for _, o := range c.ops {
		if o.removes() && o.region() == region && covers(o.key(), key) &&
			(o.life != w.life || o.ret == 0 || o.ret > w.call) {
			return true
		}
	}
	return false
}
