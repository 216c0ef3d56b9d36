// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// No command waits for Valkey while holding the command lock. Instead the primary pins the
// command's keys that are not in memory, reads them from Valkey without the lock, and then runs the
// command. A Pin keeps the key's current value through later writes and evictions, so the command
// need not read Valkey again.

// Pins returns the keys that are pinned for commands that have to read Valkey. Only the primary may
// pin a key, because on a replica a read of Valkey could miss the latest writes.
func (d *Database) Pins() *Pins { return &d.pins }

// Pins holds the pinned keys of one database. The zero value is an empty set.
type Pins struct {
	count atomic.Int64 // len(byKey), so that writers can skip the lock while nothing is pinned

	mu    sync.Mutex // guards byKey and its values
	byKey map[string]*Pin
}

// A Pin holds the current value of a key, or the fact that it is absent, even if the key is evicted
// from memory.
type Pin struct {
	pins    *Pins
	key     string
	holders int

	known, found bool
	element      cache.Element // in the form in which the tier stores it
}

// Pin starts tracking a key. The caller then reads the key from the tier, and passes the result to
// Pin.Fill.
func (ps *Pins) Pin(key string) *Pin {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.byKey == nil {
		ps.byKey = map[string]*Pin{}
	}
	p := ps.byKey[key]
	if p == nil {
		p = &Pin{pins: ps, key: strings.Clone(key)}
		ps.byKey[p.key] = p
		ps.recount()
	}
	p.holders++
	return p
}

// Fill stores the result of reading the key from the tier. It does nothing if the pin already has a
// value, for example from a write since the key was pinned.
func (p *Pin) Fill(e cache.Element, found bool) {
	p.pins.mu.Lock()
	defer p.pins.mu.Unlock()
	if !p.known {
		p.set(e, found)
	}
}

func (p *Pin) set(e cache.Element, found bool) {
	p.known, p.found, p.element = true, found, cache.Element{}
	if found {
		p.element = asStored(e)
	}
}

// asStored converts an element to the form in which the tier stores it. In memory a TTL can have a
// version of its own. The tier does not store that version, so the TTL becomes a plain attribute of
// the value.
func asStored(e cache.Element) cache.Element {
	if e.State != cache.Live {
		return cache.Element{Key: e.Key, Stamp: e.Stamp, State: cache.Tombstone}
	}
	e.Attr, e.Accessed = e.PlainAttr(), max(e.Accessed, e.LifeBegan())
	return e
}

// Release is called once for each call of Pins.Pin.
func (p *Pin) Release() {
	ps := p.pins
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.holders--
	if p.holders == 0 && ps.byKey[p.key] == p {
		delete(ps.byKey, p.key)
		ps.recount()
	}
}

// Pinned returns the pinned value of a key. known is false if the key is not pinned or has not been
// read yet. The element may have expired.
func (ps *Pins) Pinned(key string) (e cache.Element, found, known bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.byKey[key]; p != nil {
		return p.element, p.found, p.known
	}
	return e, false, false
}

func (ps *Pins) recount() { ps.count.Store(int64(len(ps.byKey))) }

// Note applies a change to the affected pins. If the key's new value cannot be derived from the
// change, its pin is dropped, and the holders read the key again.
func (ps *Pins) Note(op cache.Op, e *cache.Element) {
	if ps.count.Load() == 0 {
		return
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	defer ps.recount()
	switch p := ps.byKey[e.Key]; {
	case removesMany(op, e.Key):
		ps.noteRemoval(op, e.Key)
	case p == nil:
	case e.State == cache.Forgotten:
		delete(ps.byKey, e.Key)
	default:
		p.set(*e, e.State == cache.Live)
	}
}

func (ps *Pins) noteRemoval(op cache.Op, name string) {
	maps.DeleteFunc(ps.byKey, func(key string, p *Pin) (dropped bool) {
		// A pin without a value has no tags to match. Drop the pin if its read is still running,
		// since the result may have the tag.
		if op == cache.RemoveTag && !p.found {
			return !p.known
		}
		if store.InRange(op, name, key, p.element.Attr) {
			p.set(cache.Element{}, false)
		}
		return false
	})
}

// Drop makes all holders read their keys again.
func (ps *Pins) Drop() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	clear(ps.byKey)
	ps.recount()
}

// removesMany reports whether a change removes a range of keys: all keys, or those of a prefix,
// group or tag.
func removesMany(op cache.Op, key string) bool {
	return op != cache.Put && (op != cache.Remove || cache.IsPrefix(key))
}
