// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

func (c *cluster) ctx() context.Context { return context.Background() }

// maxBroken limits the violations that a run reports, because one violation tends to cause more.
const maxBroken = 20

// reportViolation records a violated guarantee. The caller must not hold c.mu.
func (c *cluster) reportViolation(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reportViolationLocked(format, args...)
}

func (c *cluster) reportViolationLocked(format string, args ...any) {
	if len(c.broken) < maxBroken {
		c.broken = append(c.broken, fmt.Sprintf(format, args...))
	}
}

// A keyObservation is what an incarnation was last seen to hold under one key.
type keyObservation struct {
	live cache.Stamp // stamp of the newest value seen
	gone cache.Stamp // stamp of a value that then vanished; no value up to it may return
}

func (l *incarnation) sightOf(region, key string) *keyObservation {
	s := l.seen[region+" "+key]
	if s == nil {
		s = &keyObservation{}
		l.seen[region+" "+key] = s
	}
	return s
}

// noteLive checks and records a value with stamp at that was seen on a node. The value must not be
// older than anything the node had held or removed before the read began. c.mu must be held.
func (c *cluster) noteLive(l *incarnation, region, key string, at cache.Stamp, before keyObservation, began time.Duration) {
	if isHash(key) || isCollection(key) {
		return // these merge several writes; see checkFields and checkMembers
	}
	s := l.sightOf(region, key)
	switch {
	case (at.Before(before.live) || at.Compare(before.gone) <= 0) && c.forgotten(region, key, at, before):
	case at == before.gone && c.mayHaveEnded(region, key): // another node extended the TTL
	// The node dropped the value after a restart, and then received it back from a peer.
	case at == before.gone && l.restored != nil && c.doubted(region, at):
	case at.Before(before.live):
		c.reportViolationLocked("never back: %s holds %s of %s at %s, after %s", l, key, region, at, before.live)
	case at.Compare(before.gone) <= 0:
		c.reportViolationLocked("no resurrection: %s holds %s of %s at %s again, which was gone there", l, key, region, at)
	}
	// The node must not hold a value that one of its own completed removals covers.
	for _, o := range c.ops {
		if o.removes() && o.life == l && o.region() == region && o.done && o.ret != 0 && o.ret < began && covers(o.key(), key) && at.Before(o.stamp) && !c.removerNeverMetWriter(region, key, at, o) {
			c.reportViolationLocked("no resurrection: %s holds %s of %s at %s, and had removed it: %s", l, key, region, at, o)
		}
	}
	if s.live.Before(at) {
		s.live = at
	}
}

func (c *cluster) noteAbsent(l *incarnation, region, key string, before keyObservation) {
	if s := l.sightOf(region, key); region != "Top" && s.gone.Before(before.live) {
		s.gone = before.live
	}
}

// look checks and records what every running node holds in its replicated regions.
func (c *cluster) look() {
	for _, l := range c.alive() {
		for _, region := range c.p.Set.Regions {
			if !replicated(region) {
				continue
			}
			c.mu.Lock()
			began, before := c.now(), map[string]keyObservation{}
			for k, s := range l.seen {
				if key, ok := strings.CutPrefix(k, region+" "); ok {
					before[key] = *s
				}
			}
			c.mu.Unlock()
			held := c.contents(l, region)
			c.mu.Lock()
			for i := range held {
				key := cache.KeyText(held[i].Key)
				c.noteLive(l, region, key, held[i].Stamp, before[key], began)
				c.trace.add(fmt.Sprint(began, l, key, held[i].Stamp))
				delete(before, key)
			}
			for key, s := range before {
				c.noteAbsent(l, region, key, s)
			}
			c.mu.Unlock()
		}
	}
}

// checkOp checks the result of a client operation. c.mu must be held.
func (c *cluster) checkOp(o *Op) {
	if o.err != nil || !o.done {
		return
	}
	if isLock(o.key()) {
		c.checkLock(o)
	}
	switch {
	case o.region() == "Str":
	case o.region() == "Inv":
		if o.found {
			c.checkServed(o)
		}
	case o.Verb == "take" && o.found:
		if s := o.life.sightOf(o.region(), o.key()); s.gone.Before(o.stamp) {
			s.gone = o.stamp
		}
	case o.Verb == "take":
	case (o.Verb == "get" || o.Verb == "touch") && o.found:
		c.noteLive(o.life, o.region(), o.key(), o.stamp, o.before, o.call)
	case o.Verb == "get" || o.Verb == "touch":
		c.noteAbsent(o.life, o.region(), o.key(), o.before)
	case o.puts() && !o.failed():
		if s := o.life.sightOf(o.region(), o.key()); s.live.Before(o.stamp) {
			s.live = o.stamp
		}
	}
}

// checkAcked checks, right after a write has returned, that the requested number of peers hold it
// or a newer write. A peer that has terminated meanwhile counts as a holder.
func (c *cluster) checkAcked(o *Op) {
	want := c.acked(o)
	if want == 0 || o.region() == "Top" || o.isMultiKey() {
		return // Top may have evicted the value already
	}
	if have := c.holders(o, o.call, o.ret); have < want {
		c.reportViolation("acknowledged: %d of %d peers hold what was written by %s", have, want, o)
	}
}

// checkHandover checks that the sessions written by a cleanly stopped node are held by as many
// peers as Acks requires, or by all its successors if there are fewer.
func (c *cluster) checkHandover(l *incarnation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range c.keys("Ses") {
		o := c.newest("Ses", key, func(o *Op) bool { return o.life == l && o.ret != 0 && !o.isMultiKey() })
		if o == nil || c.mayHaveEnded("Ses", key) { // expired sessions are not handed over
			continue
		}
		c.mu.Unlock()
		have := c.holders(o, l.ended, l.left)
		c.mu.Lock()
		want := min(c.p.survives(), l.successors)
		if have < want {
			c.reportViolationLocked("handed over: %d of %d peers hold what %s wrote before it left: %s", have, want, l, o)
		}
	}
}

// holders counts the running peers that hold the write o or a newer write. It also counts
// terminated peers that ran between from and to, since they may have held it.
func (c *cluster) holders(o *Op, from, to time.Duration) (have int) {
	var ask []*incarnation
	c.mu.Lock()
	for _, l := range c.lives {
		switch {
		case l == o.life:
		case l.ended == 0:
			ask = append(ask, l)
		case l.lost(from) && l.began <= to:
			have++
		}
	}
	c.mu.Unlock()
	for _, l := range ask {
		rep, err := l.node.Do(c.ctx(), cache.Command{Op: cache.Get, Origin: cache.LocalOnly, Region: o.region(), Key: keyOf(o.key())})
		if err == nil && rep.Found && !rep.Element.Stamp.Before(o.stamp) {
			have++
		} else if err == nil && !rep.Found && (!o.puts() || c.excusedNow(o)) {
			have++
		}
	}
	return have
}

// excusedNow reports whether the put o may legitimately be missing, also counting removals that are
// still in progress.
func (c *cluster) excusedNow(o *Op) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.ops {
		if r.ret == 0 && r.removes() && r.region() == o.region() && covers(r.key(), o.key()) {
			return true
		}
	}
	return c.excused(o.region(), o.key(), o)
}

// checkAll runs the final checks, after the cluster has settled.
func (c *cluster) checkAll() {
	if c.p.isOrdered() {
		c.checkOrdered()
		return
	}
	c.look()
	for _, region := range c.p.Set.Regions {
		if replicated(region) {
			for _, l := range c.alive() {
				c.checkHeld(l, region)
			}
		}
	}
	if c.p.has("Inv") {
		c.checkNothingStale()
	}
	if c.p.has("Ses") {
		c.checkSessions()
	}
	if c.p.Available {
		c.checkAvailable()
	}
	if c.p.Fresh {
		c.checkFresh()
	}
	if c.p.has("Str") {
		c.checkStrict()
	}
}

// checkHeld compares what a node holds of a replicated region with what was
// written.
func (c *cluster) checkHeld(l *incarnation, region string) {
	held := map[string]cache.Element{}
	memory, beside := c.tiers(l, region)
	for _, e := range memory {
		held[cache.KeyText(e.Key)] = e
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if region == "Top" && len(held) > c.p.Set.Bound {
		c.reportViolationLocked("bound: %s holds %d elements of Top", l, len(held))
	}
	for _, key := range c.keys(region) {
		must := c.newest(region, key, c.mustSurvive)
		e, ok := held[key]
		delete(held, key)
		if isHash(key) {
			c.checkFields(l, region, key, e)
		} else if isCollection(key) {
			c.checkMembers(l, region, key, e)
		} else if ok {
			c.checkValue(l, region, key, e, must)
			c.checkLife(l, region, key, &e)
		} else if must != nil && must.puts() && !c.excused(region, key, must) && !c.doubted(region, must.stamp) {
			c.reportViolationLocked("no loss: %s holds nothing as %s of %s; written was %s", l, key, region, must)
		}
	}
	for _, e := range beside {
		key := cache.KeyText(e.Key)
		c.checkValue(l, region, key, e, c.newest(region, key, c.mustSurvive))
	}
	for key := range held {
		c.reportViolationLocked("invented: %s holds %s of %s, which nobody wrote", l, key, region)
	}
}

// removerNeverMetWriter reports whether removal came from a node that had never been linked with
// the value's writer. The value may then reappear, because a tombstone is purged once all members
// known to the remover have it (see docs/jcs/modes.md). A put also counts as a removal if it may
// have been evicted or have expired.
func (c *cluster) removerNeverMetWriter(region, key string, value cache.Stamp, removal *Op) bool {
	if removal.puts() && !(region == "Top" && c.excused(region, key, removal)) && !c.mayHaveEnded(region, key) {
		return false
	}
	for _, o := range c.ops {
		if (o.puts() || o.Verb == "field") && o.region() == region && o.key() == key && o.stamp == value {
			return o.life != removal.life && !c.hadMet(o.life, removal.life, removal.ret) && !c.byDisk(removal)
		}
	}
	return false
}

// forgotten reports whether an older value may legitimately replace what a node was seen to hold.
// This happens if the newer value expired, or was removed by a node that had never met the older
// value's writer. The older value can then arrive when the nodes connect.
func (c *cluster) forgotten(region, key string, value cache.Stamp, before keyObservation) bool {
	return slices.ContainsFunc(c.ops, func(o *Op) bool {
		if o.puts() {
			return o.region() == region && o.key() == key && o.stamp == before.live && (c.removerNeverMetWriter(region, key, value, o) || c.outlives(region, key, value, o))
		}
		return o.removes() && o.region() == region && covers(o.key(), key) &&
			before.live.Before(o.stamp) && before.gone.Before(o.stamp) && c.removerNeverMetWriter(region, key, value, o)
	})
}

func (c *cluster) checkValue(l *incarnation, region, key string, e cache.Element, must *Op) {
	if must != nil && e.Stamp.Before(must.stamp) && !c.removerNeverMetWriter(region, key, e.Stamp, must) && !c.mayHaveResurfaced(region, key, e.Stamp, must) && !c.outlives(region, key, e.Stamp, must) {
		promise := "no loss"
		if !must.puts() {
			promise = "no resurrection"
		}
		c.reportViolationLocked("%s: %s holds %s of %s at %s; there was %s", promise, l, key, region, e.Stamp, must)
	}
	for _, o := range c.ops {
		if o.puts() && o.region() == region && o.stamp == e.Stamp && o.key() == key && padded(o.value) == e.Value.Bytes {
			return
		}
	}
	c.reportViolationLocked("invented: %s holds %.20q at %s as %s of %s, which nobody wrote", l, e.Value.Bytes, e.Stamp, key, region)
}

// mayHaveResurfaced reports whether an older value may legitimately replace the write must. That is
// so if a later removal came from a node that had never met the older value's writer, even if that
// removal did not itself have to survive.
func (c *cluster) mayHaveResurfaced(region, key string, value cache.Stamp, must *Op) bool {
	return c.newest(region, key, func(o *Op) bool {
		return !o.puts() && must.stamp.Before(o.stamp) && c.removerNeverMetWriter(region, key, value, o)
	}) != nil
}

// excused reports whether a put that had to survive may legitimately be missing, because it may
// have been removed, taken, expired or evicted.
func (c *cluster) excused(region, key string, put *Op) bool {
	removed := c.newest(region, key, func(o *Op) bool { return !o.puts() })
	if removed != nil && put.stamp.Before(removed.stamp) || c.takers(region, key) || c.mayHaveEnded(region, key) {
		return true
	}
	if region != "Top" {
		return false
	}
	newer := 0
	for _, k := range c.keys(region) { // count the keys with newer puts, which can evict this one
		if o := c.newest(region, k, func(o *Op) bool { return o.puts() }); o != nil && put.stamp.Before(o.stamp) {
			newer++
		}
	}
	return newer >= c.p.Set.Bound
}

// takers reports whether any client tried to take the key. Even a take that failed may have removed
// it.
func (c *cluster) takers(region, key string) bool {
	return slices.ContainsFunc(c.ops, func(o *Op) bool { return o.Verb == "take" && o.region() == region && o.key() == key })
}

// newest returns the write with the largest stamp that affects key and satisfies counts, or nil.
func (c *cluster) newest(region, key string, counts func(*Op) bool) (best *Op) {
	for _, o := range c.ops {
		if o.writes() && o.region() == region && covers(o.key(), key) && (best == nil || best.stamp.Before(o.stamp)) && counts(o) {
			best = o
		}
	}
	return best
}

// isMultiKey reports whether the op applies to a prefix, a group or the whole region.
func (o *Op) isMultiKey() bool {
	return o.key() == "" || strings.HasSuffix(o.key(), ":") || strings.HasSuffix(o.key(), "/")
}

func (o *Op) writes() bool {
	return !o.stamp.IsZero() && (o.puts() || o.removes())
}

// puts reports whether the op stores a whole value.
func (o *Op) puts() bool { return o.Verb == "put" || o.Verb == "lock" }

func (o *Op) removes() bool { return o.Verb == "remove" || o.Verb == "clear" || o.Verb == "unlock" }

// keys returns the keys of a region that clients wrote or removed individually, spelled as in the
// plan's steps.
func (c *cluster) keys(region string) (out []string) {
	known := map[string]bool{}
	for _, o := range c.ops {
		if (o.puts() || o.Verb == "field" || o.Verb == "add" || o.removes() && !o.isMultiKey()) && o.region() == region && !known[o.key()] {
			known[o.key()] = true
			out = append(out, o.key())
		}
	}
	return out
}

// mustSurvive reports whether the cluster was required to keep a write.
func (c *cluster) mustSurvive(o *Op) bool {
	// The writer still runs, or all nodes that terminated since have handed their data over.
	if o.life.ended == 0 || o.done && c.handedOn(o, c.now()) {
		return true
	}
	// k peers acknowledged the write, and at most k nodes that could hold it have terminated.
	if k := c.acked(o); k > 0 {
		ended := 0
		for _, l := range c.lives {
			if l.lost(o.call) && l.began <= o.ret {
				ended++
			}
		}
		if ended <= k {
			return true
		}
	}
	// The writer handed its sessions over, and at least one recipient must be left.
	if o.life.handed && o.region() == "Ses" && o.ret != 0 {
		ended := 0
		for _, l := range c.lives {
			if l != o.life && l.lost(o.life.ended) && l.began <= o.life.left {
				ended++
			}
		}
		if ended < min(c.p.survives(), o.life.successors) {
			return true
		}
	}
	// A running node was seen to hold the put, or a newer value.
	for _, l := range c.lives {
		if l.ended == 0 && o.puts() && l.seen[o.region()+" "+o.key()] != nil && !l.sightOf(o.region(), o.key()).live.Before(o.stamp) {
			return true
		}
	}
	return false
}

// acked returns how many peers are known to have held a write when it returned.
func (c *cluster) acked(o *Op) int {
	want := cache.NoAcks
	if o.region() == "Ses" {
		want, _ = cache.ParseAcks(c.p.Set.Acks)
	}
	want, _ = o.acks(want)
	switch {
	case !o.done || o.err != nil || !o.writes() || want == cache.NoAcks || want == cache.LinkedAcks: // see checkFresh
		return 0
	case want == cache.AllAcks:
		return 1
	}
	return int(want)
}
