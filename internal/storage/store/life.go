// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"lateral/cache"
)

// Most keys of a Redis client differ from the region's attributes by their TTL alone, and few have the
// same. A packed entry therefore holds its TTL in one or two words, and shares a template of the rest.

// A entryTTL is MaxLife and LifeFrom of some attributes.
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

// end returns the last ms of the life of an element with a stamp of that time.
func (l entryTTL) end(written uint64) int64 {
	if l.from > cache.OwnLife {
		written = l.from
	}
	return cache.Stamp{Time: written}.UnixMilli() + l.length.Milliseconds()
}

// ttl returns what must not be read from e.attr, which may be the template.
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

// Attr returns the attributes. It allocates them for a TTL that has not been asked for lately.
func (e *Entry) Attr() *cache.Attributes {
	if e.ttlAttrs == nil {
		return e.attr
	}
	return e.ttlAttrs.attributes(e.ttl())
}

// AttrOr is Attr for a writer. It returns a guess, which may be nil, if that is equal. A lifetime with its own
// beginning is not looked up, since no other key has it.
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

// AttrIn is Attr for a pass over many entries. It fills in a buffer where Attr may allocate.
func (e *Entry) AttrIn(buffer *cache.Attributes) *cache.Attributes {
	if e.ttlAttrs == nil {
		return e.attr
	}
	*buffer = e.ttlAttrs.with(e.ttl())
	return buffer
}

// ttlAttrCache makes the attributes that differ from a template by their life.
type ttlAttrCache struct {
	template cache.Attributes
	recent   [256]atomic.Pointer[cache.Attributes]
}

// ttlCacheFor returns the maker of some attributes. It is nil for those of the region, those without a TTL,
// those with an idle time, which life.end ignores, and those that few elements would share a template with.
func (as *Attributes) ttlCacheFor(a *cache.Attributes) *ttlAttrCache {
	if a == as.Default || a == as.Kept || a.Eternal || a.MaxLife <= 0 || a.MaxIdle > 0 || isIndividual(a) {
		return nil
	}
	template := *a
	template.MaxLife, template.LifeFrom = 1, 0 // IsVolatile stays true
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
