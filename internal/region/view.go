// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// View is Get for a quick look at a collection, after which writes can still change it in place.
// f runs under the shard's lock and must not keep the collection. If View returns false, it has
// neither called f nor counted anything.
func (r *Region) View(now int64, key string, kind collection.Kind, f func(*collection.Collection)) bool {
	if !r.simple || r.sampler.Load() != nil {
		return false
	}
	s, e, c := r.rlockCollection(key)
	defer s.mu.RUnlock()
	if c == nil || c.Kind() != kind || e.expired(now) {
		return false
	}
	s.hits.Add(1)
	r.mem.touch(s, e, now)
	f(c)
	return true
}

// WarmMembers is Warm for members of the collection of a key.
func (r *Region) WarmMembers(key string, names []string) {
	s, _, c := r.rlockCollection(key)
	defer s.mu.RUnlock()
	if c != nil {
		c.Warm(names)
	}
}

// rlockCollection locks the shard of a key, also if that holds no collection.
func (r *Region) rlockCollection(key string) (s *shard, e *entry, c *collection.Collection) {
	hash := hashOf(key, r.seed)
	if s = r.mem.shard(hash); !s.mu.TryRLock() {
		s.rlock()
	}
	if e, _ = s.find(key, uint32(hash)); e != nil && e.state == cache.Live && e.form == cache.FormCollection && e.extra != nil {
		c, _ = e.extra.held.(*collection.Collection)
	}
	return s, e, c
}
