// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
)

// Most keys written by Redis clients differ from the region's default attributes only in their TTL,
// and few keys have the same TTL. A packed entry therefore stores its TTL inline, in one or two
// words, and points to a shared template for the other attributes.

// An entryTTL holds the MaxLife and LifeFrom fields of a cache.Attributes.
type entryTTL struct {
	length time.Duration
	from   uint64
}

func ttlOf(a *cache.Attributes) entryTTL { return entryTTL{a.MaxLife, a.LifeFrom} }

func (l entryTTL) words() int {
	if l.from == 0 {
		return 1
	}
	return 2
}

func (l entryTTL) encode(to []byte) {
	binary.NativeEndian.PutUint64(to, uint64(l.length))
	if l.from != 0 {
		binary.NativeEndian.PutUint64(to[8:], l.from)
	}
}

// end returns the last Unix ms at which the element is alive. written is the time of the element's
// stamp.
func (l entryTTL) end(written uint64) int64 {
	if l.from > cache.OwnLife {
		written = l.from
	}
	return cache.Stamp{Time: written}.UnixMilli() + l.length.Milliseconds()
}

// ttl returns the entry's TTL. Use it instead of reading MaxLife or LifeFrom from e.attr, which may
// be a shared template.
func (e *Entry) ttl() (l entryTTL) {
	if e.ttlAttrs == nil {
		return ttlOf(e.attr)
	}
	words := e.packed()[headerSize:keyOffset(e.head.Load())]
	l.length = time.Duration(binary.NativeEndian.Uint64(words))
	if len(words) > 8 {
		l.from = binary.NativeEndian.Uint64(words[8:])
	}
	return l
}

// Attr returns the entry's attributes. It allocates if the entry stores its TTL inline and that TTL
// is not in the cache.
func (e *Entry) Attr() *cache.Attributes {
	if e.ttlAttrs == nil {
		return e.attr
	}
	return e.ttlAttrs.attributes(e.ttl())
}

// AttrOr returns the entry's attributes, for use by a writer. guess is what the caller expects them
// to be, and may be nil. A TTL with its own start time is unique to the key and not worth caching,
// so in that case AttrOr returns guess if it is correct, and allocates otherwise.
func (e *Entry) AttrOr(guess *cache.Attributes) *cache.Attributes {
	if e.ttlAttrs == nil {
		return e.attr
	}
	switch l := e.ttl(); {
	case l.from <= cache.OwnLife:
		return e.ttlAttrs.attributes(l)
	case guess != nil && *guess == e.ttlAttrs.with(l):
		return guess
	default:
		return new(e.ttlAttrs.with(l))
	}
}

// AttrIn returns the entry's attributes without allocating; the result may point to buffer. It is
// meant for passes over many entries.
func (e *Entry) AttrIn(buffer *cache.Attributes) *cache.Attributes {
	if e.ttlAttrs == nil {
		return e.attr
	}
	*buffer = e.ttlAttrs.with(e.ttl())
	return buffer
}

// A ttlAttrCache builds attributes that differ from its template only in their TTL, and caches
// recent results.
type ttlAttrCache struct {
	template cache.Attributes
	recent   [256]atomic.Pointer[cache.Attributes]
}

// ttlCacheFor returns the cache whose template matches a. It returns nil if a's TTL should not be
// stored inside the entry, which is the case:
//   - for the region's defaults, and for attributes without a TTL;
//   - for attributes with an idle timeout, which entryTTL.end ignores;
//   - for attributes that few elements would share;
//   - when all templates are taken.
func (as *Attributes) ttlCacheFor(a *cache.Attributes) *ttlAttrCache {
	if a == as.Default || a == as.Kept || a.Eternal || a.MaxLife <= 0 || a.MaxIdle > 0 || isIndividual(a) {
		return nil
	}
	template := *a
	template.MaxLife, template.LifeFrom = 1, 0 // a positive MaxLife keeps IsVolatile true for the template
	for i := range as.ttlCaches {
		if as.ttlCaches[i].Load() == nil {
			as.ttlCaches[i].CompareAndSwap(nil, &ttlAttrCache{template: template})
		}
		if ls := as.ttlCaches[i].Load(); ls.template == template {
			return ls
		}
	}
	return nil
}

func isIndividual(a *cache.Attributes) bool {
	return a.Tags != "" || a.Size != 0 || !a.Written.IsZero()
}

func (ls *ttlAttrCache) with(l entryTTL) cache.Attributes {
	a := ls.template
	a.MaxLife, a.LifeFrom = l.length, l.from
	return a
}

func (ls *ttlAttrCache) attributes(l entryTTL) *cache.Attributes {
	recent := &ls.recent[(uint64(l.length)^l.from)*goldenRatio>>56]
	if a := recent.Load(); a != nil && ttlOf(a) == l {
		return a
	}
	a := ls.with(l)
	recent.Store(&a)
	return &a
}
