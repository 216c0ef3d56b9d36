// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// heldKeys tracks the keys and prefixes that must not be cached because their data source is being
// updated.
type heldKeys struct {
	// len(keys) + len(prefixes); lets Held skip the lock when nothing is held
	n atomic.Int64

	mu       sync.Mutex     // guards the fields below; acquired after a shard lock
	keys     map[string]int // number of holds per key, always positive
	prefixes map[string]int
}

func (h *heldKeys) add(key string, by int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.keys == nil {
		h.keys, h.prefixes = map[string]int{}, map[string]int{}
	}
	of := h.keys
	if cache.IsPrefix(key) {
		of = h.prefixes
	}
	of[key] += by
	if of[key] <= 0 {
		delete(of, key)
	}
	h.n.Store(int64(len(h.keys) + len(h.prefixes)))
}

// Held reports whether a key, or a prefix of it, is held. See Hold.
func (r *Region) Held(key string) bool {
	h := &r.holds
	if h.n.Load() == 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.keys[key] > 0 {
		return true
	}
	for p := range h.prefixes {
		if strings.HasPrefix(key, p) {
			return true
		}
	}
	return false
}

// Hold drops a key or prefix on this node and rejects fills for it until Release is called. It is
// used while the data source is being updated. Holds are counted, so each needs its own Release.
// Puts are not affected.
func (r *Region) Hold(now int64, key string) {
	// Register the hold first. A fill that has not seen the hold finishes before the code below
	// gets the shard lock, so that code drops its value.
	r.holds.add(key, 1)
	if cache.IsPrefix(key) {
		r.invalidateAll(now)
		r.dropRange(cache.Remove, key)
	} else {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		r.invalidations.Add(hash, now)
		var w store.Write
		r.beginWrite(&w, now, key, hash)
		if w.Found {
			r.forgetLocally(&w)
		}
		r.mem.Unlock(hash)
	}
	r.aux.dropFromDisks(cache.Remove, key, r.clock.Next(now))
}

// Release undoes one Hold. It also invalidates the key's loads in progress, so a value whose load
// began during the hold is not cached.
func (r *Region) Release(now int64, key string) {
	if cache.IsPrefix(key) {
		r.invalidateAll(now)
	} else {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		r.invalidations.Add(hash, now)
		r.mem.Unlock(hash)
	}
	r.holds.add(key, -1)
}
