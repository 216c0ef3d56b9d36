// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// Expire drops an element if it is over its lifetime.
func (r *Region) Expire(now int64, key string) {
	r.expire(now, key, hashOf(key, r.seed))
	r.mem.evict() // of tombstones
}

// expire drops an element that a read found over its lifetime, unless a writer
// was faster. Peers are not told: they hold the same lifetime.
func (r *Region) expire(now int64, key string, hash uint64) {
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	if h, ok := r.mem.peek(key, hash); ok && h.State == cache.Live && !h.live(now) {
		r.expireHeld(now, &h, hash)
	}
}

// expireHeld is expire under the lock of the element.
func (r *Region) expireHeld(now int64, h *held, hash uint64) {
	switch {
	case h.under != nil:
		r.leave(now, h.Key, hash, cache.LocalOnly, cache.Stamp{}, h, true, nil)
	case r.outlived(now, h):
		r.leave(now, h.Key, hash, cache.FromSync, h.ending(), h, true, &cache.Attributes{Written: h.Attr.Written})
	default:
		r.undigest(h)
		r.mem.drop(h.Key, hash)
	}
	r.tellDisks(cache.Remove, h.Key, h.Stamp)
	r.notifyGone(cache.Expired, h)
}
