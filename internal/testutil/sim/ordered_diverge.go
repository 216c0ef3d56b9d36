// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// diverge causes a split brain by partitioning two hosts for longer than TakeoverAfter. The host
// busy gets more writes, so its history must survive in full. Of the other host's changes, only the
// log-outs may survive: removals of keys with a TTL that busy has not rewritten.
func (c *cluster) diverge(busy, other *incarnation, lasts time.Duration) {
	winner, loser := &application{c: c, life: busy}, &application{c: c, life: other}
	defer winner.hangUp()
	defer loser.hangUp()
	winner.require("SET logout 1 EX 3600", "SET renewed 1 EX 3600", "SET lasting 1")

	began, takeover := c.now(), c.p.takeoverAfter()
	end := c.begin(trouble{pause: pauseForSilence, sick: losers([]*incarnation{busy}, []*incarnation{other}), until: began + takeover})
	c.ordered.diverged.Store(true)
	c.blockHost(busy.host, true)
	time.Sleep(takeover + pauseForExit)
	if !busy.isPrimary() || !other.isPrimary() {
		c.reportViolation("takeover: at %v, one of two hosts that were cut at %v does not serve", c.now(), began)
	}
	winner.require("SET renewed 2 EX 3600")
	last := loser.require("DEL logout", "DEL renewed", "DEL lasting", "SET discarded 1")
	winner.require(slices.Repeat([]string{"INCR busy"}, busyWrites)...)
	time.Sleep(began + lasts - c.now())

	c.mu.Lock()
	// Reconnecting allows different waits than the partition, so start a new episode.
	c.ordered.open.to = c.now()
	c.ordered.open = nil
	c.mu.Unlock()
	end()
	c.begin(trouble{pause: pauseForExit, sick: []*incarnation{other}})()
	c.blockHost(busy.host, false)
	c.awaitRecovery()
	c.ordered.diverged.Store(false)
	c.discard(other, began)
	winner.establish(expectedReply{last, []string{"MGET logout renewed lasting discarded busy"}, fmt.Sprint("nil 2 1 nil ", busyWrites)})
}

// busyWrites exceeds the number of writes that a host's ordinary clients make during a partition.
const busyWrites = 1000

// require sends writes, and reports a violation unless they are acknowledged.
func (a *application) require(requests ...string) *call {
	o := a.send(ownWrite(), requests...)
	if !o.answered() {
		a.c.reportViolation("availability: %s", o)
	}
	return o
}

var errDiscarded = errors.New("it was under way at the cut, and answered in the history that has lost")

// discard marks the calls that l answered as primary during a split brain as discarded. cut is the
// time at which the partition began.
func (c *cluster) discard(l *incarnation, cut time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.ordered.calls {
		if o.life == l && o.apart {
			o.discarded = true
			if o.began <= cut { // the write may also have reached the other host
				o.reply, o.err = "", errDiscarded
			}
		}
	}
}
