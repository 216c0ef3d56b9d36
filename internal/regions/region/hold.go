// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// heldKeys are the keys that are kept out of memory while their source changes.
type heldKeys struct {
	n atomic.Int64 // len(keys) + len(prefixes), so that a region without any pays one load

	mu       sync.Mutex     // guards what follows; taken after a shard's lock
	keys     map[string]int // how many holds each has, always more than 0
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

// Held reports whether a key is held, by itself or with its prefix.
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

// Hold drops a key or a prefix on this node, and rejects fills of it until Release, because its
// source is about to change. Holds add up. Puts are not affected.
func (r *Region) Hold(now int64, key string) {
	r.holds.add(key, 1) // a fill that has not seen this is in memory before what follows
	if cache.IsPrefix(key) {
		r.invalidateAll(now)
		r.dropRange(cache.Remove, key)
	} else {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		r.invalidations.add(hash, now)
		var w store.Write
		r.beginWrite(&w, now, key, hash)
		if w.Found {
			r.forgetLocally(&w)
		}
		r.mem.Unlock(hash)
	}
	r.aux.dropFromDisks(cache.Remove, key, r.clock.Next(now))
}

// Release ends a Hold. What was loaded before is not kept after it either.
func (r *Region) Release(now int64, key string) {
	if cache.IsPrefix(key) {
		r.invalidateAll(now)
	} else {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		r.invalidations.add(hash, now)
		r.mem.Unlock(hash)
	}
	r.holds.add(key, -1)
}
