// SPDX-License-Identifier: Apache-2.0

package node

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// What operators see of an exact region comes from this member's copy.

func (x *exactEngine) Peek(_ int64, key string) (cache.Element, bool) {
	return x.state.Local().Get(key)
}

func (x *exactEngine) Footprints(yield func(store.Footprint) bool) {
	const step = 1024 // keys for which the copy is locked
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		var keys []string
		copied := x.state.Local()
		keys, cursor = copied.Scan(cursor, step)
		for _, key := range keys {
			e, found := copied.Get(key)
			if found && !yield(store.FootprintOf(&e)) {
				return
			}
		}
	}
}

func (x *exactEngine) BytesOf(key string) int64 {
	e, found := x.state.Local().Get(key)
	if !found {
		return 0
	}
	return store.FootprintOf(&e).Bytes
}
