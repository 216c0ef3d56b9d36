// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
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
	stored := e.Key() // passing the caller's key to the hook would make it escape to the heap
	if expired {
		t.runlock(s)
		t.expire(now, stored, hash)
		return el, false
	}
	if fieldsDue && e.FieldsDue(t.Horizon(now)) {
		// Remove the expired hash fields, which needs the write lock, and read again.
		t.runlock(s)
		t.Expire(now, stored)
		return t.Get(now, key)
	}
	e.load(&el)
	t.runlock(s)
	// These fields have expired for this reader, but may not be removed yet (see Horizon). Hide
	// them.
	if fieldsDue {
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

// findForRead returns the entry that holds key's value, or nil, and counts the read as a hit, a
// miss or an expiry. If expired is true, the caller must remove the element. If fieldsDue is true,
// the element is a hash with expired fields, and nothing was counted.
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

// Probe returns a live element without counting a hit or a miss, though it does record an access.
// It is for callers that are about to write the key, or that have already counted this read. If the
// element or one of its fields has expired, Probe falls back to Get, which does count.
func (t *Table) Probe(now int64, key string) (cache.Element, bool) { return t.probe(now, key, true) }

// ProbeWithoutUse returns a live element without counting a hit, a miss or a use. It records an
// access only if the element has an idle timeout. Expired elements are handled as in Probe.
func (t *Table) ProbeWithoutUse(now int64, key string) (cache.Element, bool) {
	return t.probe(now, key, false)
}

func (t *Table) probe(now int64, key string, isUse bool) (el cache.Element, ok bool) {
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	e, _ := s.find(key, uint32(hash))
	ok = e != nil && e.state == cache.Live
	if ok && (!e.liveAt(now) || e.FieldsDue(now)) {
		t.runlock(s)
		return t.Get(now, key) // Get removes what has expired
	}
	if ok && (isUse || e.attr.MaxIdle > 0) {
		t.touch(s, e, now)
	}
	if ok {
		e.load(&el)
	}
	t.runlock(s)
	return el, ok
}

// A Lookup is the result of Borrow.
type Lookup uint8

// The results of Borrow.
const (
	UseGet Lookup = iota // nothing was counted; the caller must call Get instead
	Hit
	Miss
)

// Borrow is a fast path for reading a value of form cache.FormBytes without building an Element. If
// use is nil, a Hit returns the bytes and the Go value. Otherwise a Hit passes the bytes to use,
// possibly under the shard's lock. use must not keep the bytes, so that a later write can still
// reuse their memory.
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
		// Record the access, unless nothing depends on the time of the read.
		if r := t.rule.Load(); t.policy != ByStamp || !e.attr.Eternal || r.Database || r.tracksUses {
			t.touch(s, e, now)
		}
		if use != nil && e.Private() {
			// Pass the bytes to use while the lock is held, so that the next write can still modify
			// them in place.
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

// Lend calls use with bytes, which use must not keep. Builds in which borrow.Checked is set revoke
// the bytes afterwards to catch violations.
func Lend(use func(string), bytes string) {
	if borrow.Checked {
		bytes = borrow.Lend(bytes)
		defer borrow.Revoke(bytes)
	}
	use(bytes)
}

// Head reads a live element of form cache.FormBytes and returns it without its value. It counts a
// hit if ok is true, and counts nothing otherwise.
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

// View calls f with the key's collection, under the shard's lock, and counts a hit. It is meant for
// short reads: unlike Get, it does not share the collection, so later writes can still modify it in
// place. See collection.Collection.View for what f may keep. If View returns false, it has neither
// called f nor counted anything.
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
	// A packed collection is read through a pooled Unpacker, to avoid allocating.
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
