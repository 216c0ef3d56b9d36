// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/store/collection"
)

// View is Get for a short read of a collection, after which writes can still change it in place.
// f runs under the shard's lock; see collection.Collection.View for what it may keep. If View
// returns false, it has neither called f nor counted anything.
func (r *Region) View(now int64, key string, kind collection.Kind, f func(*collection.Collection)) bool {
	if !r.allowsInPlace || r.sampler.Load() != nil {
		return false
	}
	hash := hashOf(key, r.seed)
	s := r.mem.shard(hash)
	r.mem.rlock(s)
	defer r.mem.runlock(s)
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live || e.extra == nil || e.expired(now) {
		return false
	}
	c, ok := e.extra.object.(*collection.Collection)
	if !ok || c.Kind() != kind || c.Due(now) {
		return false
	}
	s.hits.Add(1)
	r.mem.touch(s, e, now)
	c.View(f)
	return true
}
