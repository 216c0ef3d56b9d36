// SPDX-License-Identifier: Apache-2.0

package resolve

import (
	"slices"

	"lateral/cache"
	"lateral/internal/regions/region"
)

// withVariants completes the keys of a removal or an update, because a peer of a build up to 173fc03f removes only the
// variant of a key that it is sent. An update spares the variants of the key that it writes: their removal would take
// the new value with it.
func withVariants(op cache.Op, keys []string) []string {
	for _, key := range keys {
		keys = append(keys, region.Variants(key)...)
	}
	if op == cache.Update {
		written := region.Variants(keys[0])
		keys = slices.DeleteFunc(keys, func(key string) bool { return slices.Contains(written, key) })
	}
	return distinct(keys)
}
