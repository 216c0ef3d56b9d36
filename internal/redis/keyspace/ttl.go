// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"math"
	"time"

	"lateral/internal/base/cache"
)

// MaxTTL is the longest TTL that fits in a time.Duration, in ms: about 292 years.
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

// TimeLeft returns the number of ms until deadline, a result of Deadline. If the TTL was set later
// than the command's time, it returns the full TTL and no more.
func (v *Value) TimeLeft(deadline int64) int64 {
	return max(deadline-max(v.now, v.element.LifeBegan()), 0)
}

// HasOwnTTL reports whether the value has a TTL other than the region's default.
func (v *Value) HasOwnTTL() bool {
	attr, defaults := v.element.Attr, v.region.defaults
	if attr == nil || attr == defaults || attr.Eternal {
		return false
	}
	return defaults.Eternal || attr.MaxLife != defaults.MaxLife || attr.MaxIdle != defaults.MaxIdle
}

// ExpireAt returns a Change that makes an existing value expire at the given time in ms. If that
// time has passed, the Change removes the key.
func (v *Value) ExpireAt(at int64) Change {
	if at <= v.now {
		return v.Remove()
	}
	return Change{action: setTTL, attr: v.region.expiringIn(at - v.now), event: Event{classGeneric, "expire"}}
}

// Persist returns a Change that resets an existing value to the region's default TTL.
func (v *Value) Persist() Change {
	if !v.HasOwnTTL() {
		return Change{}
	}
	return Change{action: setTTL, event: Event{classGeneric, "persist"}}
}

// keptTTL returns the attributes for rewriting the value without changing its expiry time. If the
// value has no TTL of its own, the region's default TTL restarts, unless a peer sets a TTL
// concurrently.
func (v *Value) keptTTL() *cache.Attributes {
	if !v.found {
		return nil
	}
	if !v.HasOwnTTL() {
		return v.region.keptDefault
	}
	return v.region.defaults.WithLife(&v.element)
}

// remainingTTL returns the attributes that make a copy of v in the given region expire when v does.
// It returns nil if v has no TTL of its own.
func (v *Value) remainingTTL(in *Region) *cache.Attributes {
	at, expires := v.Deadline()
	if !expires || !v.HasOwnTTL() {
		return nil
	}
	return in.expiringIn(at - v.now)
}

// expiringIn returns the attributes of an element that expires ms milliseconds after it is written.
// The region's default TTL and idle timeout do not apply to it.
func (r *Region) expiringIn(ms int64) *cache.Attributes {
	attr := *r.defaults
	attr.Eternal = false
	attr.MaxIdle = -1
	attr.MaxLife = time.Duration(min(max(ms, 1), MaxTTL)) * time.Millisecond
	return &attr
}

// A ttlCache remembers the last result of expiringIn, because a client usually sets the same TTL
// repeatedly.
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
