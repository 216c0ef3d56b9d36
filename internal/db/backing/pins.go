// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// No command waits for Valkey under the gate. The primary pins the keys that memory lacks, reads them outside the gate, and
// then runs the command. A Pin follows every change of its key, so that command cannot miss the key again.

// Pins returns the pins of the database. Only the primary may pin a key, since Valkey may be behind the log.
func (d *Database) Pins() *Pins { return &d.pins }

// Pins has the pinned keys of one database. The zero value has none.
type Pins struct {
	count atomic.Int64 // of byKey, so that writers pay one load while there are none

	mu    sync.Mutex // guards byKey and its values
	byKey map[string]*Pin
}

// A Pin keeps the present value of a key, or its absence, whatever memory evicts.
type Pin struct {
	pins    *Pins
	key     string
	holders int

	known, found bool
	element      cache.Element // as the tier has it
}

// Pin precedes a read of the key. The caller gives the result to Fill.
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

// Fill does nothing if the key has changed since it was pinned.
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

// asStored returns the result of a change in the form of the tier, which knows no lifetime apart from the value.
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

// Pinned returns what a pin knows of a key. The element may have expired.
func (ps *Pins) Pinned(key string) (e cache.Element, found, known bool) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.byKey[key]; p != nil {
		return p.element, p.found, p.known
	}
	return e, false, false
}

func (ps *Pins) recount() { ps.count.Store(int64(len(ps.byKey))) }

// Note is given each change. A pin that cannot tell its result is dropped, and its holders read the key again.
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
		if op == cache.RemoveTag && !p.found { // the tags of a key that is being read are not known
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

// removesMany reports whether a change is one of a range of keys.
func removesMany(op cache.Op, key string) bool {
	return op != cache.Put && (op != cache.Remove || cache.IsPrefix(key))
}
