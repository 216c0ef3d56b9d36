// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
)

// Get returns a live element from memory.
func (t *Table) Get(now int64, key string) (el cache.Element, ok bool) {
	t.sampler.Note(key)
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	e, expired, fieldsDue := t.findForRead(s, key, hash, now)
	if e == nil {
		t.runlock(s)
		return el, false
	}
	stored := e.Key() // the caller's key would escape to the heap through the hook
	if expired {
		t.runlock(s)
		t.expire(now, stored, hash)
		return el, false
	}
	if fieldsDue && e.FieldsDue(t.Horizon(now)) {
		t.runlock(s)
		t.Expire(now, stored)
		return t.Get(now, key)
	}
	e.load(&el)
	t.runlock(s)
	if fieldsDue { // they may not be removed yet
		return withoutDueFields(el, now)
	}
	return el, true
}

func withoutDueFields(el cache.Element, now int64) (cache.Element, bool) {
	exists := collection.DropExpired(&el, now)
	if !exists {
		return cache.Element{}, false
	}
	return el, true
}

// findForRead returns the element of a key, or nil, and counts the access. If the element has expired, the
// caller drops it. If fields of it have, nothing is counted.
func (t *Table) findForRead(s *shard, key string, hash uint64, now int64) (e *Entry, expired, fieldsDue bool) {
	e, _ = s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live {
		s.misses.Add(1)
		return nil, false, false
	}
	if !e.attr.Eternal && e.Expired(now) {
		s.expired.Add(1)
		return e, true, false
	}
	if e.FieldsDue(now) {
		return e, false, true
	}
	s.hits.Add(1)
	t.touch(s, e, now)
	return e, false, false
}

// Probe is Get for a caller that is about to write, or reads again what it has counted. It is an access
// of the element, but neither a hit nor a miss unless something has expired.
func (t *Table) Probe(now int64, key string) (el cache.Element, ok bool) {
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	e, _ := s.find(key, uint32(hash))
	ok = e != nil && e.state == cache.Live
	if ok && (!e.liveAt(now) || e.FieldsDue(now)) {
		t.runlock(s)
		return t.Get(now, key) // which removes what has expired
	}
	if ok {
		t.touch(s, e, now)
		e.load(&el)
	}
	t.runlock(s)
	return el, ok
}

// A Lookup is the result of Borrow.
type Lookup uint8

// The results.
const (
	UseGet Lookup = iota // nothing was counted
	Hit
	Miss
)

// Borrow is Get for a value of cache.FormBytes, which it returns in registers if use is nil. Otherwise
// a Hit passes the bytes to use, perhaps under the shard's lock. That must not keep them, so that a
// write can still reuse their memory.
func (t *Table) Borrow(now int64, key string, use func(string)) (bytes string, held any, result Lookup) {
	if t.sampler.active() || t.policy == ByMRU {
		return "", nil, UseGet
	}
	hash := t.Hash(key)
	s := t.shard(hash)
	locked := s.mu.TryRLock()
	if !locked {
		s.rlock()
	}
	switch e, _ := s.find(key, uint32(hash)); {
	case e == nil || e.state != cache.Live:
		s.misses.Add(1)
		result = Miss
	case e.form == cache.FormBytes && (e.attr.Eternal || (now != 0 && !e.Expired(now))):
		s.hits.Add(1)
		if r := t.rule.Load(); t.policy != ByStamp || !e.attr.Eternal || r.Database || r.tracksUses {
			t.touch(s, e, now)
		}
		if use != nil && e.Private() {
			Lend(use, e.Bytes())
			s.mu.RUnlock()
			return "", nil, Hit
		}
		bytes, held = e.Bytes(), e.share()
		result = Hit
	}
	s.mu.RUnlock()
	if use != nil && result == Hit {
		Lend(use, bytes)
	}
	return bytes, held, result
}

// Lend passes bytes to a function that must not keep them.
func Lend(use func(string), bytes string) {
	if borrow.Checked {
		bytes = borrow.Lend(bytes)
		defer borrow.Revoke(bytes)
	}
	use(bytes)
}

// Head is Get for a live value of cache.FormBytes, which it leaves out. If ok is false, it has counted
// nothing.
func (t *Table) Head(now int64, key string) (head cache.Element, ok bool) {
	if t.sampler.active() {
		return head, false
	}
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	defer t.runlock(s)
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.form != cache.FormBytes || !e.liveAt(now) {
		return head, false
	}
	s.hits.Add(1)
	t.touch(s, e, now)
	return cache.Element{Key: e.Key(), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess(), State: cache.Live}, true
}

// View is Get for a short read of a collection, after which writes can still change it in place.
// f runs under the shard's lock; see collection.Collection.View for what it may keep. If View
// returns false, it has neither called f nor counted anything.
func (t *Table) View(now int64, key string, kind collection.Kind, f func(*collection.Collection)) bool {
	if t.sampler.active() {
		return false
	}
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	defer t.runlock(s)
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live || e.Expired(now) {
		return false
	}
	c := e.boxedCollection()
	if e.holdsPackedCollection() {
		u := unpackers.Get().(*collection.Unpacker)
		defer unpackers.Put(u)
		c = u.Read(e.Bytes(), e.Stamp())
	}
	if c == nil || c.Kind() != kind || c.Due(now) {
		return false
	}
	s.hits.Add(1)
	t.touch(s, e, now)
	c.View(f)
	return true
}
