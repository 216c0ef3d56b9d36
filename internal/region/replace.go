// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/cache"
)

// replace is putLocked for the most frequent write: a string takes the place of a live string
// with the same attributes, which its writer knew. None of the rules for merges, lifetimes and
// tombstones applies then, and the entry is changed in place, without a second lookup and the
// copies of the element. It returns false, having changed nothing, in any other case.
// TestReplaceAsPut compares the two.
func (r *Region) replace(now int64, c *cache.Command, hash uint64) (stamp cache.Stamp, ok bool) {
	t := r.simple
	if t == nil || c.Op != cache.Put || c.Value.Form != cache.FormBytes || r.Watched() {
		return stamp, false
	}
	s, size := t.shard(hash), int64(len(c.Key)+len(c.Value.Bytes))
	e, slot := s.find(c.Key, uint32(hash))
	if e == nil || !r.replaceable(now, c, e) || t.maxBytes > 0 && size > t.maxBytes {
		return stamp, false
	}
	old, accessed := e.stamp, now
	if foreign(c) {
		stamp, accessed = c.Stamp, min(now, max(c.Accessed, c.Stamp.UnixMilli()))
		if e.attr.Expired(stamp.UnixMilli(), accessed, now) || r.overAge(now, c) || !r.clock.Observe(now, stamp) {
			return stamp, false
		}
	} else {
		stamp = r.clock.Next(now)
	}
	t.recount(e, false, cache.Live, size)
	e.data, e.held, e.stamp = joined(c.Key, c.Value.Bytes, c.Whole), c.Value.Held, stamp
	if r.mode == Local {
		e.accessed = s.access(now)
	} else {
		e.accessed = uint64(accessed) << tickBits
		r.digest.Replace(c.Key, old, stamp)
	}
	if stamp.Node != old.Node {
		s.rerank(t.policy, e, slot, cache.Live)
	}
	if r.mode == Replicate && !foreign(c) {
		r.s.Auxiliaries[0].Aux.Note(cache.Change{Op: cache.Put, Region: r.s.Name, Replaced: old, More: c.More,
			Element: cache.Element{Key: c.Key, Value: c.Value, Attr: e.attr, Stamp: stamp, Accessed: now}})
	}
	return stamp, true
}

func (r *Region) replaceable(now int64, c *cache.Command, e *entry) bool {
	a, wanted := e.attr, cmp.Or(c.Attr, r.attr)
	switch {
	case e.state != cache.Live || e.form != cache.FormBytes || e.under() != nil || e.shared != (r.mode == Replicate):
	case a != wanted && *a != *wanted, !a.Lateral && e.shared, a.LifeFrom > cache.OwnLife, !a.Written.IsZero():
	case a.Expired(e.stamp.UnixMilli(), int64(e.accessed>>tickBits), now), c.Seen != nil && *c.Seen != e.stamp:
	case foreign(c):
		return c.Origin == cache.FromLateral && e.shared && c.Replaced == e.stamp && e.stamp.Before(c.Stamp)
	default:
		return c.Origin == cache.Application && (a.LifeFrom == 0 || !r.plain())
	}
	return false
}
