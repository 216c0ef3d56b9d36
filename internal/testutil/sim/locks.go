// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// This file imitates Redis locks. SET NX PX acquires a lock, and a compare-and-delete script
// releases it. Both read the key, and then write it only if it is unchanged, as package resp does.
// Each holder has a unique name.

// locks generates a plan in which clients on different nodes acquire and release the same locks, or
// let them expire.
func (m *maker) locks() {
	region := []string{"Rep", "Ses"}[m.IntN(2)]
	m.p.Set.Regions = []string{region}
	for i := range 1 + m.IntN(3) {
		key := fmt.Sprint("lock", i)
		for range 5 + m.IntN(15) {
			m.holds(region, key)
		}
	}
	for range 3 + m.IntN(6) {
		m.add(m.time(), "look")
	}
	m.faults(m.IntN(6), false)
}

// holds adds the steps of one lock client. Most clients release their lock, but some do so through
// another node, or after the lock has expired and another client may hold it.
func (m *maker) holds(region, key string) {
	at, n := m.time(), m.node()
	life := m.between(50*time.Millisecond, 3*time.Second).Round(time.Millisecond)
	if m.chance(20) {
		life = time.Hour
	}
	m.next++
	holder := fmt.Sprint("v", m.next)
	m.add(at, "lock", n, region, key, holder, life, m.pause())
	if m.chance(20) {
		m.add(m.time(), "get", m.node(), region, key)
	}
	if m.chance(15) {
		return
	}
	if m.chance(20) {
		n = m.node()
	}
	m.add(at+m.between(0, min(life, time.Second)*3/2), "unlock", n, region, key, holder, m.pause())
}

// pause is how long a client, or a script, takes between reading and writing.
func (m *maker) pause() time.Duration {
	if m.chance(60) {
		return 0
	}
	return m.between(0, 300*time.Millisecond)
}

var errContended = errors.New("the lock is written all the time")

// lock does what SET NX PX does.
func (c *cluster) lock(o *Op) {
	get := cache.Command{Op: cache.Get, Region: o.region(), Key: o.key()}
	rep, err := o.life.node.Do(c.ctx(), get)
	if err != nil || rep.Found {
		o.err = err
		o.refused(&rep.Element)
		return
	}
	time.Sleep(o.time(5))
	d, _ := o.lasts()
	rep, o.err = o.life.node.Do(c.ctx(), cache.Command{Op: cache.Put, Region: o.region(), Key: o.key(),
		Value: cache.Value{Bytes: o.Args[3]}, Attr: lasting(d), Seen: &cache.Stamp{}})
	if rep.Conflict {
		o.refused(&rep.Element)
		return
	}
	o.stamp, o.value = rep.Stamp, o.Args[3]
}

// isLock reports whether a key is a lock.
func isLock(key string) bool { return strings.HasPrefix(key, "lock") }

// failed reports whether the op is a completed attempt to lock that did not get the lock.
func (o *Op) failed() bool { return o.Verb == "lock" && o.ret != 0 && o.stamp.IsZero() }

// refused records the existing lock that made the attempt fail.
func (o *Op) refused(e *cache.Element) { o.found, o.met = !e.Stamp.IsZero(), *e }

// unlock imitates the script that deletes a lock only if its value is the holder's name.
func (c *cluster) unlock(o *Op) {
	at := cache.Command{Op: cache.Get, Region: o.region(), Key: o.key()}
	for range 16 {
		rep, err := o.life.node.Do(c.ctx(), at)
		if err != nil || !rep.Found || rep.Element.Value.Bytes != o.Args[3] {
			o.err = err
			return
		}
		seen := rep.Element.Stamp
		time.Sleep(o.time(4))
		known := at
		known.Origin = cache.LocalOnly
		there, _ := o.life.node.Do(c.ctx(), known)
		rep, o.err = o.life.node.Do(c.ctx(), cache.Command{Op: cache.Remove, Region: o.region(), Key: o.key(), Seen: &seen})
		if rep.Conflict {
			continue
		}
		if o.stamp = rep.Stamp; there.Found {
			o.met = there.Element
		}
		return
	}
	o.err = errContended
}

// checkLock checks the result of a lock, unlock or get on a lock key. c.mu must be held.
func (c *cluster) checkLock(o *Op) {
	switch {
	case o.Verb == "unlock" && !o.stamp.IsZero() && !o.met.Stamp.IsZero() && o.met.Value.Bytes != o.Args[3]:
		c.reportViolationLocked("locks: a release took away the lock of %s, which its node knew: %s", o.met.Value.Bytes, o)
	case o.Verb == "lock" && o.found:
		c.checkHolder(o, o.met.Stamp)
	case o.Verb == "get" && o.found:
		c.checkHolder(o, o.stamp)
	case o.Verb == "lock" && !o.stamp.IsZero():
		c.checkExclusion(o)
	}
}

// lockSlack is how long a lock may appear to outlive its TTL. The TTL counts from the lock's stamp,
// which may be ahead of the clock by the network delay.
const lockSlack = 100 * time.Millisecond

// checkHolder checks that the lock that o found had not already expired.
func (c *cluster) checkHolder(o *Op, found cache.Stamp) {
	for _, l := range c.ops {
		if l.Verb != "lock" || l.stamp != found || l.region() != o.region() || l.key() != o.key() || l.ret == 0 {
			continue
		}
		if d, _ := l.lasts(); l.ret+d+lockSlack < o.call {
			c.reportViolationLocked("locks: %s found one that was over: %s %s", o, l, l.stamp)
		}
	}
}

// checkExclusion checks that a node grants a lock to one client at a time. If a node grants the
// same lock twice, either the first grant has expired, or some write has a stamp between the two
// grants.
func (c *cluster) checkExclusion(o *Op) {
	before := c.newest(o.region(), o.key(), func(w *Op) bool { return w.stamp.Before(o.stamp) })
	if before == nil || before.Verb != "lock" || before.life != o.life {
		return
	}
	// A write in progress, whose stamp is still unknown, may lie between the two grants.
	running := slices.ContainsFunc(c.ops, func(w *Op) bool {
		return w != o && w.ret == 0 && w.region() == o.region() && (w.puts() || w.removes()) && covers(w.key(), o.key())
	})
	if d, _ := before.lasts(); !running && o.ret+lockSlack < before.call+d {
		c.reportViolationLocked("locks: one node gave it to two: %s, then %s", before, o)
	}
}
