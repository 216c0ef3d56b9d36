// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"strings"

	"lateral/internal/base/cache"
)

// splitKey splits a key on the server into the escaped region name and the key within the region.
// The result "many" is true if the key is the region's hash of range tombstones.
func splitKey(prefix, key string) (region, name string, many, ok bool) {
	rest, ok := strings.CutPrefix(key, prefix+":")
	if !ok || rest == "" {
		return "", "", false, false
	}
	region, name, found := strings.Cut(rest, ":")
	return region, name, !found, true
}

// elementKey reports whether a region may have an element with that key.
func elementKey(key string) bool {
	_, _, floor := cache.SplitFloor(key)
	return key != "" && len(key) <= cache.MaxKey && !cache.IsPrefix(key) && !floor
}
