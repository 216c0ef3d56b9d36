// SPDX-License-Identifier: Apache-2.0

package node

import "lateral/cache"

// What operators see of an exact region comes from this member's copy.

func (x *exactEngine) Peek(_ int64, key string) (cache.Element, bool) {
	return x.state.Local().Get(key)
}

func (x *exactEngine) Sizes(yield func(key string, bytes int) bool) {
	const step = 1024 // keys for which the copy is locked
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		var keys []string
		copied := x.state.Local()
		keys, cursor = copied.Scan(cursor, step)
		for _, key := range keys {
			e, found := copied.Get(key)
			if found && !yield(key, len(key)+e.Value.Size()) {
				return
			}
		}
	}
}
