// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"iter"

	"lateral/internal/base/cache"
)

// Snapshot returns the elements that this member has applied so far, including expired elements
// that are not yet removed. It takes constant time, and later writes do not change the result. The
// caller must not modify the elements.
func (r *Region) Snapshot() iter.Seq[*cache.Element] {
	s := r.clone()
	return func(yield func(*cache.Element) bool) {
		s.byHash.Scan(func(e indexEntry) bool { return yield(e.Element) })
	}
}
