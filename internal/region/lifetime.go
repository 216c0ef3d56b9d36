// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// plain reports whether a member knows no lifetime apart from the value.
func (r *Region) plain() bool { return r.s.Plain != nil && r.s.Plain() }

// storeLifetime stores and publishes an element with a new lifetime. Peers get it only in a
// replicated region.
func (r *Region) storeLifetime(now int64, c *cache.Command, h, prev *held, hash uint64, was bool) {
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: h.Key, Caller: c.Caller, More: c.More}
	if !h.shared && !foreign(c) {
		put.Origin = cache.LocalOnly
	}
	h.covers = prev.covers || r.mode.Replicated() && prev.Attr != nil && r.end(&prev.Element) > r.end(&h.Element)
	r.tellPut(&put, h, h.known(), h.unchanged())
	if r.mode.Replicated() {
		r.redigest(prev, h)
	}
	r.mem.store(*h, hash, now)
	r.supersede(&put, h)
	r.notifyWritten(&put, h, hash, was)
}

// mergeLifetime merges the lifetime that a peer's put brings with that of the
// element held here. done is whether nothing else of the put is news, stored
// whether the lifetime was.
func (r *Region) mergeLifetime(now int64, c *cache.Command, prev *held, found bool, hash uint64) (done, stored bool) {
	if !r.mode.Replicated() || !fromPeer(c.Origin) || !found || prev.State != cache.Live || !prev.shared || prev.under != nil || c.Attr == nil || isCollection(&prev.Value) {
		return false, false
	}
	came := cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp}
	if mutant.Off(mutant.LifetimeCarriesNoValue) && came.LaterLife(&prev.Element) {
		c.Stamp = next(prev.Stamp)
		return false, false
	}
	order := c.Stamp.Compare(prev.Stamp)
	if order > 0 && restarts(c.Attr, prev.Attr) || order < 0 && restarts(prev.Attr, c.Attr) {
		return false, false
	}
	if order > 0 {
		if prev.live(now) {
			c.Attr = came.JoinLife(&prev.Element)
		}
		return false, false
	}
	later := came.LaterLife(&prev.Element) && !mutant.Off(mutant.LaterLifetimeWins)
	if !later || !r.clock.Observe(now, cache.Stamp{Time: came.LifeTime()}) {
		// A lifetime that comes late for a newer value is no concurrent write.
		return order < 0 && came.LifeTime() > came.Stamp.Time, false
	}
	h := *prev
	h.Attr = prev.Attr.WithLife(&came)
	r.storeLifetime(now, c, &h, prev, hash, prev.live(now))
	if !h.live(now) {
		r.expireHeld(now, &h, hash)
	}
	return true, true
}

// restarts reports whether a write has started the same lifetime again that an older one came
// with, the region's. The older one then has none to give.
func restarts(newer, older *cache.Attributes) bool {
	return newer.LifeFrom == cache.OwnLife && older.LifeFrom == 0 && sameLife(newer, older)
}

func sameLife(a, b *cache.Attributes) bool {
	return a.Eternal == b.Eternal && (a.Eternal || max(a.MaxLife, 0) == max(b.MaxLife, 0) && max(a.MaxIdle, 0) == max(b.MaxIdle, 0))
}
