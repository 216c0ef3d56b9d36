// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// maxStaleness returns how stale a value from an invalidated region may be. A node notices a dead
// link after LinkTimeout, and may serve cached values for StaleMax more. The result also allows for
// network delay, one heartbeat and the duration of a load.
func (p *Plan) maxStaleness() time.Duration {
	b := p.Set.LinkTimeout + p.Set.Heartbeat + 300*time.Millisecond
	if p.Set.WhenDown != "bypass" {
		b += p.Set.StaleMax
	}
	slow := time.Duration(0)
	for _, s := range p.Steps {
		if s.Verb == "slow" {
			slow = max(slow, s.time(1))
		}
	}
	return b + 2*p.delay() + 4*slow
}

// delay returns the longest one-way network delay that the plan's delay steps set.
func (p *Plan) delay() (d time.Duration) {
	for _, s := range p.Steps {
		if s.Verb == "delay" {
			d = max(d, s.time(2))
		}
	}
	return d
}

// queueing returns how long a packet may wait behind the plan's large values on the link with the
// lowest bandwidth.
func (p *Plan) queueing() time.Duration {
	bytes, least := 0, math.MaxInt
	for _, s := range p.Steps {
		for _, word := range s.Args {
			_, count, _ := strings.Cut(word, "*")
			n, _ := strconv.Atoi(count) // 0 unless it is a long value
			bytes += n
		}
		if s.Verb == "rate" && s.Args[2] != "0" {
			rate, _ := strconv.Atoi(s.Args[2])
			least = min(least, rate)
		}
	}
	return time.Duration(bytes) * time.Second / time.Duration(least)
}

// checkServed checks that a value from an invalidated region is not too stale. c.mu must be held.
func (c *cluster) checkServed(o *Op) {
	for _, u := range c.ops {
		if !u.changes() || u.region() != o.region() || u.key() != o.key() || u.err != nil || !u.done || u.ret == 0 || u.version <= o.version {
			continue
		}
		switch {
		case u.life == o.life && u.ret < o.call && !c.p.Set.AllowGet:
			c.reportViolationLocked("stale at its writer: %s, after %s", o, u)
		case u.ret+c.p.maxStaleness() < o.call && c.hadMet(u.life, o.life, u.ret):
			c.reportViolationLocked("stale beyond %v: %s, after %s", c.p.maxStaleness(), o, u)
		}
	}
}

// checkNothingStale waits until the nodes have stopped waiting for lost links, and then checks that
// no node holds a stale value in the invalidated region.
func (c *cluster) checkNothingStale() {
	wait := c.p.maxStaleness()
	for _, l := range c.lives {
		if l.ended != 0 {
			wait = max(wait, c.p.Set.Member+c.p.Set.LinkTimeout+5*time.Second)
		}
	}
	time.Sleep(wait)
	for _, l := range c.alive() {
		c.checkOnce(l)
		for _, e := range c.contents(l, "Inv") {
			v, _ := strconv.ParseUint(e.Value.Bytes, 10, 64)
			for _, u := range c.ops {
				told := u.life.ended == 0 || u.life == l || c.hadMet(u.life, l, u.ret)
				if u.changes() && u.region() == "Inv" && u.err == nil && u.done && told && u.key() == cache.KeyText(e.Key) && v < u.version {
					c.reportViolation("stale for ever: %s keeps %s of Inv in version %d; there was %s", l, cache.KeyText(e.Key), v, u)
				}
			}
		}
	}
}

// checkOnce checks that l has applied no more invalidations than its peers issued. The check is
// skipped if any node has rejoined under a new ID, because the logs are then sent again.
func (c *cluster) checkOnce(l *incarnation) {
	if slices.ContainsFunc(c.alive(), func(l *incarnation) bool { return l.id() != l.member }) {
		return
	}
	removals := 0
	for _, u := range c.ops {
		if u.changes() && u.region() == "Inv" && u.life != l {
			removals++
		}
	}
	for _, r := range l.node.Status().Regions {
		if r.Region == "Inv" && r.Stats.Received > uint64(removals) {
			c.reportViolation("once: %s has applied %d removals, its peers made %d", l, r.Stats.Received, removals)
		}
	}
}
