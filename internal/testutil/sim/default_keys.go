// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file has the workloads for keys with TTLs. Every key except the limiter is used by a single
// client, which can therefore predict each reply.

// A counterCommands uses one Redis data type as a counter. Both commands take a key, and reply with
// the count.
type counterCommands struct{ add, get string }

var tallies = []counterCommands{
	{"INCR %s", "GET %s"},
	{"APPEND %s x", "STRLEN %s"},
	{"HINCRBY %s n 1", "HGET %s n"},
	{"ZINCRBY %s 1 n", "ZSCORE %s n"},
	{"RPUSH %s x", "LLEN %s"},
}

// An expectedReply is the reply that every host must give to reads, from the end of the call in
// field after until the end of the run.
type expectedReply struct {
	after *call
	reads []string
	want  string
}

// expireAt returns a command that makes key expire at the given plan time.
func (c *cluster) expireAt(key string, at time.Duration) string {
	return fmt.Sprint("PEXPIREAT ", key, " ", c.began.Add(at).UnixMilli())
}

// expectCount returns the expectation that key has the given count, and expires at plan time
// longLife.
func (c *cluster) expectCount(after *call, t counterCommands, key string, count int) expectedReply {
	if c.p.does("clock") { // with stepped clocks, the absolute expiry time depends on the host
		return expectedReply{after, []string{fmt.Sprintf(t.get, key)}, fmt.Sprint(count)}
	}
	return expectedReply{after, []string{fmt.Sprintf(t.get, key), "PEXPIRETIME " + key}, fmt.Sprint(count, " ", c.began.Add(longLife).UnixMilli())}
}

func absent(after *call, key string) expectedReply {
	return expectedReply{after, []string{"EXISTS " + key}, "0"}
}

// establish verifies an expected reply on all serving hosts at once, before a full sync could hide
// a wrong replica. It also records the expectation, which checkOrdered verifies again at the end.
func (a *application) establish(f expectedReply) {
	c := a.c
	c.mu.Lock()
	c.ordered.facts = append(c.ordered.facts, f)
	c.mu.Unlock()
	a.verifyEverywhere(f)
}

func (a *application) verifyEverywhere(f expectedReply) {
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

func (a *application) verify(f expectedReply) {
	o := a.send(&call{object: "own", kind: read}, f.reads...)
	if o.answered() && o.reply != f.want {
		a.c.reportViolation("keys: want %q of %s, after %s", f.want, o, f.after)
	}
}

func ownWrite() *call { return &call{object: "own", kind: update} }

// rename renames a key onto an existing key of a random type, and checks that the replaced key's
// short TTL does not carry over.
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
		f := c.expectCount(o, moved, to, 2)
		a.establish(expectedReply{o, append(f.reads, "EXISTS "+from), f.want + " 0"})
	}
}

func (a *application) useTTL() {
	if a.c.p.Set.FullMemory { // any key with a TTL may be evicted
		a.usePage()
		return
	}
	if a.IntN(3) > 0 && !a.c.p.does("clock") { // renewing at the moment of expiry requires correct clocks
		a.renew("brief" + a.unique())
		return
	}
	create := fmt.Sprint("SET limiter 0 NX PX ", 1+a.IntN(8))
	increments := slices.Repeat([]string{"INCR limiter"}, 1+a.IntN(6))
	for range 1 + a.IntN(3) {
		a.atomically(&call{object: "limiter", kind: update}, slices.Concat([]string{create, "PTTL limiter"}, increments, []string{"PTTL limiter"})...)
	}
}

// renew creates a key with a short TTL, and extends the TTL at about the moment of expiry, as
// session stores and rate limiters do.
func (a *application) renew(key string) {
	c, t := a.c, tallies[a.IntN(len(tallies))]
	add, prolong := fmt.Sprintf(t.add, key), c.expireAt(key, longLife)
	end := c.now().Truncate(time.Millisecond) + time.Duration(50+a.IntN(50))*time.Millisecond
	over := end + c.p.clockLag()
	created := a.atomically(ownWrite(), add, c.expireAt(key, end))
	if !created.answered() || created.ended+c.p.clockError() >= end { // too late to aim at the moment of expiry
		return
	}
	if c.p.isLight(a.life.host) { // make the light host cache the key before it expires
		a.send(&call{object: "own", kind: read}, "EXISTS "+key)
	}
	// Sometimes let the key expire instead of renewing it.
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
	// The reply is the count followed by the result of PEXPIREAT. "2 0" means that the key expired
	// between the two commands, which is impossible in a transaction or script.
	mayLive, mayHaveEnded := o.began <= over, o.ended >= end-c.p.clockError()
	possible := map[string]bool{"2 1": mayLive, "1 1": mayHaveEnded, "2 0": mayLive && mayHaveEnded && !whole}
	switch {
	case !possible[o.reply]:
		c.reportViolation("TTL: the key ends at %v: %s", end, o)
	case strings.HasSuffix(o.reply, "0"):
		time.Sleep(over + time.Millisecond - c.now())
		a.establish(absent(o, key))
	default:
		a.establish(c.expectCount(o, t, key, o.counts()[0]))
	}
}
