// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// No command waits for the tier under the gate. The primary pins the keys that memory lacks, reads them outside the gate,
// and then runs the command. A pin follows every change of its key, so that command cannot miss them again.

type pins struct {
	count atomic.Int64 // of byKey, so that writers pay one load while there are none

	mu    sync.Mutex // guards byKey and its values; it is taken under the lock of a shard
	byKey map[string]*Pin
}

// A Pin keeps the present value of a key, or its absence, whatever memory evicts.
type Pin struct {
	pins    *pins
	key     string
	holders int

	known, found bool
	element      cache.Element // as the tier has it
}

// Pin precedes a read of the key, whose result is given to Fill. It returns nil unless this host is the primary, since
// the tier may be behind the log.
func (d *Database) Pin(key string) *Pin {
	if !d.c.Order.Acts() {
		return nil
	}
	ps := &d.pins
	ps.mu.Lock()
	defer ps.mu.Unlock()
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

// Release is called once for each call of Database.Pin.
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
func (d *Database) Pinned(key string) (e cache.Element, found, known bool) {
	ps := &d.pins
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if p := ps.byKey[key]; p != nil {
		return p.element, p.found, p.known
	}
	return e, false, false
}

// Fetch is that of the tier, and does not wait for a key that is pinned.
func (d *Database) Fetch(ctx context.Context, region, key string) (cache.Element, bool, error) {
	if e, found, known := d.Pinned(key); known {
		return e, found, nil
	}
	if d.unconfirmed.any.Load() {
		if err := d.takeOverKey(ctx, key); err != nil {
			return cache.Element{}, false, err
		}
	}
	return d.Tier.Fetch(ctx, region, key)
}

func (ps *pins) recount() { ps.count.Store(int64(len(ps.byKey))) }

// note is given each change. A pin that cannot tell its result is dropped, and its holders read the key again.
func (ps *pins) note(op cache.Op, e *cache.Element) {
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

func (ps *pins) noteRemoval(op cache.Op, name string) {
	maps.DeleteFunc(ps.byKey, func(key string, p *Pin) (dropped bool) {
		if op == cache.RemoveAll || (p.found && store.InRange(op, name, key, p.element.Attr)) {
			p.set(cache.Element{}, false)
		}
		return !p.known
	})
}

func (ps *pins) drop() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	clear(ps.byKey)
	ps.recount()
}
