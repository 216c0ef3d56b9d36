// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Keys with TTLs. All but the limiter have one client, which therefore knows each reply.

// A tally is a type of value as a counter. Both commands take a key, and reply with the count.
type tally struct{ add, get string }

var tallies = []tally{
	{"INCR %s", "GET %s"},
	{"APPEND %s x", "STRLEN %s"},
	{"HINCRBY %s n 1", "HGET %s n"},
	{"ZINCRBY %s 1 n", "ZSCORE %s n"},
	{"RPUSH %s x", "LLEN %s"},
}

// A fact is what every host has to answer to some reads, from a call on and for good.
type fact struct {
	after *call
	reads []string
	want  string
}

// expireAt returns the command by which a key ends at a time of the plan.
func (c *cluster) expireAt(key string, at time.Duration) string {
	return fmt.Sprint("PEXPIREAT ", key, " ", c.began.Add(at).UnixMilli())
}

// lasting returns the fact that a key has a count, and ends at longLife.
func (c *cluster) lasting(after *call, t tally, key string, count int) fact {
	if c.p.does("clock") { // a date then depends on whose clock names it
		return fact{after, []string{fmt.Sprintf(t.get, key)}, fmt.Sprint(count)}
	}
	return fact{after, []string{fmt.Sprintf(t.get, key), "PEXPIRETIME " + key}, fmt.Sprint(count, " ", c.began.Add(longLife).UnixMilli())}
}

func absent(after *call, key string) fact { return fact{after, []string{"EXISTS " + key}, "0"} }

// establish checks a fact on all hosts that serve, before a refill could repair one.
// checkOrdered checks it again at the end.
func (a *application) establish(f fact) {
	c := a.c
	c.mu.Lock()
	c.ordered.facts = append(c.ordered.facts, f)
	c.mu.Unlock()
	a.verifyEverywhere(f)
}

func (a *application) verifyEverywhere(f fact) {
	c := a.c
	for _, l := range c.servers() {
		if l == a.life {
			a.verify(f)
		} else if l.node.Ready() == nil && !l.leaving.Load() {
			other := &application{c: c, life: l}
			other.verify(f)
			other.hangUp()
		}
	}
}

func (a *application) verify(f fact) {
	o := a.send(&call{object: "own", kind: read}, f.reads...)
	if o.answered() && o.reply != f.want {
		a.c.breaks("keys: want %q of %s, after %s", f.want, o, f.after)
	}
}

func ownWrite() *call { return &call{object: "own", kind: update} }

// rename moves a key over one of any type, whose short TTL must not apply to it.
func (a *application) rename(id string) {
	c, from, to := a.c, "from"+id, "to"+id
	moved, replaced := tallies[a.IntN(len(tallies))], tallies[a.IntN(len(tallies))]
	add := fmt.Sprintf(moved.add, from)
	o := a.atomically(ownWrite(), add, add, c.expireAt(from, longLife), fmt.Sprintf(replaced.add, to), fmt.Sprint("PEXPIRE ", to, " ", 1+a.IntN(30)))
	if !o.answered() {
		return
	}
	o = a.send(ownWrite(), "RENAME "+from+" "+to)
	if o.answered() {
		f := c.lasting(o, moved, to, 2)
		a.establish(fact{o, append(f.reads, "EXISTS "+from), f.want + " 0"})
	}
}

func (a *application) useTTL() {
	if a.c.p.Set.FullMemory { // any key with a TTL may be evicted
		a.usePage()
		return
	}
	if a.IntN(3) > 0 && !a.c.p.does("clock") { // to aim at the end of a TTL, it has to know the time
		a.renew("brief" + a.unique())
		return
	}
	create := fmt.Sprint("SET limiter 0 NX PX ", 1+a.IntN(8))
	increments := slices.Repeat([]string{"INCR limiter"}, 1+a.IntN(6))
	for range 1 + a.IntN(3) {
		a.atomically(&call{object: "limiter", kind: update}, slices.Concat([]string{create, "PTTL limiter"}, increments, []string{"PTTL limiter"})...)
	}
}

// renew writes a key and prolongs it around the end of its TTL, as sessions and rate limits do.
func (a *application) renew(key string) {
	c, t := a.c, tallies[a.IntN(len(tallies))]
	add, prolong := fmt.Sprintf(t.add, key), c.expireAt(key, longLife)
	end := c.now().Truncate(time.Millisecond) + time.Duration(50+a.IntN(50))*time.Millisecond
	over := end + c.p.clockLag()
	created := a.atomically(ownWrite(), add, c.expireAt(key, end))
	if !created.answered() || created.ended+c.p.clockError() >= end { // too late to aim at its end
		return
	}
	if c.p.isLight(a.life.host) { // so that it holds the key at its end
		a.send(&call{object: "own", kind: read}, "EXISTS "+key)
	}
	if a.IntN(6) == 0 {
		time.Sleep(over + time.Millisecond - c.now())
		a.establish(absent(created, key))
		return
	}
	time.Sleep(end - time.Duration(a.Int64N(int64(6*time.Millisecond+c.p.clockError()))) + time.Millisecond - c.now())
	o, whole := ownWrite(), a.IntN(2) == 0
	if whole {
		a.atomically(o, add, prolong)
	} else {
		a.send(o, add, prolong)
	}
	if !o.answered() {
		return
	}
	mayLive, mayHaveEnded := o.began <= over, o.ended >= end-c.p.clockError()
	possible := map[string]bool{"2 1": mayLive, "1 1": mayHaveEnded, "2 0": mayLive && mayHaveEnded && !whole}
	switch {
	case !possible[o.reply]:
		c.breaks("TTL: the key ends at %v: %s", end, o)
	case strings.HasSuffix(o.reply, "0"):
		time.Sleep(over + time.Millisecond - c.now())
		a.establish(absent(o, key))
	default:
		a.establish(c.lasting(o, t, key, o.counts()[0]))
	}
}
