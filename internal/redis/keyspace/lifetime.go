// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math"
	"time"

	"lateral/cache"
)

// MaxTTL is the longest lifetime that fits a time.Duration, in ms: about 292 years.
const MaxTTL = math.MaxInt64 / 1_000_000

// Deadline returns when a value expires if it is not read, in ms since 1970 on the region's clock.
func (v *Value) Deadline() (at int64, expires bool) {
	e := &v.element
	if e.Attr == nil || e.Attr.Eternal {
		return 0, false
	}
	at = math.MaxInt64
	if e.Attr.MaxLife > 0 {
		at = e.LifeBegan() + e.Attr.MaxLife.Milliseconds()
	}
	if e.Attr.MaxIdle > 0 {
		lastUse := max(e.Accessed, e.Stamp.UnixMilli())
		at = min(at, lastUse+e.Attr.MaxIdle.Milliseconds())
	}
	return at, e.Attr.MaxLife > 0 || e.Attr.MaxIdle > 0
}

// TimeLeft returns the ms up to a Deadline. A lifetime that was set after the time of the command is whole.
func (v *Value) TimeLeft(deadline int64) int64 {
	return max(deadline-max(v.now, v.element.LifeBegan()), 0)
}

// HasOwnTTL reports whether the value was given a lifetime other than the region's default.
func (v *Value) HasOwnTTL() bool {
	attr, defaults := v.element.Attr, v.region.defaults
	if attr == nil || attr == defaults || attr.Eternal {
		return false
	}
	return defaults.Eternal || attr.MaxLife != defaults.MaxLife || attr.MaxIdle != defaults.MaxIdle
}

// ExpireAt gives a value that was found a lifetime. If the time is over, the key is removed.
func (v *Value) ExpireAt(at int64) Change {
	if at <= v.now {
		return v.Remove()
	}
	return Change{action: setTTL, attr: v.region.expiringIn(at - v.now), event: Event{classGeneric, "expire"}}
}

// Persist returns a value that was found to the region's default lifetime.
func (v *Value) Persist() Change {
	if !v.HasOwnTTL() {
		return Change{}
	}
	return Change{action: setTTL, event: Event{classGeneric, "persist"}}
}

// keptTTL returns the attributes for writing a value again without changing when it expires.
// If it had no lifetime of its own, the region's starts again, unless a peer sets one at the same
// time.
func (v *Value) keptTTL() *cache.Attributes {
	if !v.found {
		return nil
	}
	if !v.HasOwnTTL() {
		return v.region.keptDefault
	}
	return v.region.defaults.WithLife(&v.element)
}

// remainingTTL returns the attributes with which a copy in a region expires when v does.
func (v *Value) remainingTTL(in *Region) *cache.Attributes {
	at, expires := v.Deadline()
	if !expires || !v.HasOwnTTL() {
		return nil
	}
	return in.expiringIn(at - v.now)
}

// expiringIn returns the attributes of an element that expires so many ms after its write. The
// region's own lifetime and idle time do not apply to it.
func (r *Region) expiringIn(ms int64) *cache.Attributes {
	attr := *r.defaults
	attr.Eternal = false
	attr.MaxIdle = -1
	attr.MaxLife = time.Duration(min(max(ms, 1), MaxTTL)) * time.Millisecond
	return &attr
}

// A ttlCache remembers a result of expiringIn, since a client mostly repeats one.
type ttlCache struct {
	region *Region
	ms     int64
	attr   *cache.Attributes
}

func (l *ttlCache) of(r *Region, ms int64) *cache.Attributes {
	if l.region != r || l.ms != ms {
		*l = ttlCache{r, ms, r.expiringIn(ms)}
	}
	return l.attr
}
