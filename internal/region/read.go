// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/store/collection"
)

// Get returns a live element from memory.
func (r *Region) Get(now int64, key string) (el cache.Element, ok bool) {
	if s := r.sampler.Load(); s != nil {
		s.note(key)
	}
	t, hash := r.mem, hashOf(key, r.seed)
	s := t.shard(hash)
	t.rlock(s)
	e, over := t.hit(s, key, hash, now)
	if e != nil && over && e.fieldsDue(r.horizon(now)) {
		t.runlock(s)
		r.Expire(now, key)
		return r.Get(now, key)
	}
	if e != nil {
		e.load(&el)
	}
	t.runlock(s)
	if e != nil && over { // fields that are due, and may not be removed yet
		return withoutDueFields(el, now)
	}
	if over {
		r.expire(now, key, hash)
	}
	return el, e != nil
}

func withoutDueFields(el cache.Element, now int64) (cache.Element, bool) {
	exists := collection.DropExpired(&el, now)
	if !exists {
		return cache.Element{}, false
	}
	return el, true
}

// Probe is Get for a caller that is about to write, or reads again what it has counted. It is an access
// of the element, but neither a hit nor a miss unless something has expired.
func (r *Region) Probe(now int64, key string) (el cache.Element, ok bool) {
	t, hash := r.mem, hashOf(key, r.seed)
	s := t.shard(hash)
	t.rlock(s)
	e, _ := s.find(key, uint32(hash))
	ok = e != nil && e.state == cache.Live
	if ok && (!e.liveAt(now) || e.fieldsDue(now)) {
		t.runlock(s)
		return r.Get(now, key) // which removes what has expired
	}
	if ok {
		t.touch(s, e, now)
		e.load(&el)
	}
	t.runlock(s)
	return el, ok
}

// A Lookup is the result of Read.
type Lookup uint8

// The results.
const (
	UseGet Lookup = iota // nothing was counted
	Hit
	Miss
)

// Timeless reports whether Read may be called with the time 0. Reading the clock takes as long
// as the lookup.
func (r *Region) Timeless() bool { return r.timeless }

// Read is Get for a value of cache.FormBytes, which it returns in registers.
func (r *Region) Read(now int64, key string) (bytes string, held any, result Lookup) {
	return r.Borrow(now, key, nil)
}

// Borrow is Read for a caller that copies the bytes, after which a write can still reuse their
// memory. With a Hit they are passed to use, perhaps under the shard's lock, and use must not
// keep them; ignore those returned.
func (r *Region) Borrow(now int64, key string, use func(string)) (bytes string, held any, result Lookup) {
	t := r.mem
	if r.sampler.Load() != nil || t.policy == byMRU {
		return "", nil, UseGet
	}
	hash := hashOf(key, r.seed)
	s := t.shard(hash)
	locked := s.mu.TryRLock()
	if !locked {
		s.rlock()
	}
	switch e, _ := s.find(key, uint32(hash)); {
	case e == nil || e.state != cache.Live:
		s.misses.Add(1)
		result = Miss
	case e.form == cache.FormBytes && (e.attr.Eternal || (now != 0 && !e.expired(now))):
		s.hits.Add(1)
		if t.policy != byStamp || !e.attr.Eternal {
			t.touch(s, e, now)
		}
		if use != nil && e.private() {
			lend(use, e.bytes())
			s.mu.RUnlock()
			return "", nil, Hit
		}
		bytes, held = e.bytes(), e.share()
		result = Hit
	}
	s.mu.RUnlock()
	if use != nil && result == Hit {
		lend(use, bytes)
	}
	return bytes, held, result
}

// lend passes bytes to a function that must not keep them.
func lend(use func(string), bytes string) {
	if borrow.Checked {
		bytes = borrow.Lend(bytes)
		defer borrow.Revoke(bytes)
	}
	use(bytes)
}

// Peek is Get for a caller that has counted its miss already: it notes no access.
func (r *Region) Peek(now int64, key string) (cache.Element, bool) {
	e, _ := r.Lookup(key)
	if e.Attr == nil || e.State != cache.Live || e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
		return e, false
	}
	exists := collection.DropExpired(&e, now)
	return e, exists
}

// Lookup returns what the region knows of a key, in any state, range tombstones
// included; shared is whether the digest counts that key.
func (r *Region) Lookup(key string) (e cache.Element, shared bool) {
	rec, isRange, ok := r.lookup(key)
	if isRange {
		return rec.Element, ok
	}
	return rec.Element, ok && !rec.sharedStamp().IsZero()
}

func (r *Region) lookup(key string) (rec record, isRange, ok bool) {
	if op, name, ok := cache.SplitFloor(key); ok {
		s, ok := r.ranges.get(op, name)
		return record{Element: cache.Element{Key: key, Stamp: s, State: cache.Floor}}, true, ok
	}
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	rec, ok = r.mem.peek(key, hash)
	return rec, false, ok
}

// Shared returns what peers hold of a key too, in any state, range tombstones included:
// what is hidden here rather than what hides it. ok is whether there is any.
func (r *Region) Shared(key string) (e cache.Element, ok bool) {
	rec, isRange, ok := r.lookup(key)
	if isRange {
		return rec.Element, ok
	}
	return rec.sharedElement(), ok && !rec.sharedStamp().IsZero()
}

// Len counts the live elements in memory, those over their lifetime among them that has not
// been noticed yet.
func (r *Region) Len() int {
	live, _, _ := r.mem.size()
	return live
}

// Each offers every element that peers hold too, and every range tombstone, until yield
// returns false. Where this node forgot or hides what its peers hold, the
// element is Forgotten or a Tombstone with the peers' stamp. Writers of a part
// of the region wait meanwhile: yield must not call back.
func (r *Region) Each(yield func(cache.Element) bool) {
	for _, e := range r.ranges.elements() {
		if !yield(e) {
			return
		}
	}
	r.mem.each(func(rec record) bool { return rec.sharedStamp().IsZero() || yield(rec.sharedElement()) })
}

// matching answers Keys and GetMatching: a pattern is a regular expression
// that the whole key must match (JCS: KeyMatcherPatternImpl).
func (r *Region) matching(now int64, op cache.Op, pattern string) (cache.Reply, error) {
	matches, err := cache.KeyPattern(pattern)
	if err != nil {
		return cache.Reply{}, fmt.Errorf("%s in region %s: %w", op, r.settings.Name, err)
	}
	var rep cache.Reply
	r.mem.each(func(rec record) bool {
		switch {
		case !rec.live(now) || !matches(rec.Key) || collection.Over(&rec.Value, now):
		case op == cache.GetMatching:
			collection.DropExpired(&rec.Element, now)
			rep.Elements = append(rep.Elements, rec.Element)
		default:
			rep.Keys = append(rep.Keys, rec.Key)
		}
		return true
	})
	slices.Sort(rep.Keys)
	slices.SortFunc(rep.Elements, func(a, b cache.Element) int { return cmp.Compare(a.Key, b.Key) })
	rep.Keys = slices.Compact(rep.Keys) // see table.pause
	rep.Elements = slices.CompactFunc(rep.Elements, func(a, b cache.Element) bool { return a.Key == b.Key })
	rep.Count = len(rep.Keys) + len(rep.Elements)
	return rep, nil
}

// Common returns the version of a key that a replicated region has in common
// with its peers, whatever this node hides it with: the live element; else, as
// a Tombstone, the newest removal that is known, of the key alone or of many;
// else false. It notes no access.
func (r *Region) Common(now int64, key string) (e cache.Element, ok bool) {
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	rec, found := r.mem.peek(key, hash)
	r.mem.unlock(hash)
	if found && !rec.sharedStamp().IsZero() {
		e = rec.sharedElement()
	}
	tags := ""
	if e.Attr != nil {
		tags = e.Attr.Tags
	}
	if s := r.ranges.newestOver(key, tags); s.Compare(e.Stamp) > 0 {
		return cache.Element{Key: key, Attr: r.attr, Stamp: s, State: cache.Tombstone}, true
	}
	switch e.State {
	case cache.Live:
		ok = e.Attr != nil && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
	case cache.Tombstone:
		ok = true
	}
	if !ok {
		return cache.Element{}, false
	}
	return e, true
}

// NoteAuxHit counts an element that a miss found in an auxiliary.
func (r *Region) NoteAuxHit() { r.count.auxHits.Add(1) }
