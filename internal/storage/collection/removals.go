// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/cache"

// LastRemoval returns the time of the newest removal that the collection remembers, of the key or of
// a member; 0 if there is none.
func (c *Collection) LastRemoval() uint64 {
	return max(c.cleared.Time, c.removed[0].newest, c.removed[1].newest)
}

// LosesLaterChanges reports whether a removal of the key takes changes of a hash, or of a delta, that were
// made after it. That depends on Born, on which replicas differ if only some have seen the hash empty.
func LosesLaterChanges(v *cache.Value, removal cache.Stamp) bool {
	switch held := v.Held.(type) {
	case *Delta:
		return held.fullyRemovedBy(removal) && removal.Before(held.Newest())
	case *Collection:
		newest := max(held.newest, held.removed[0].newest, held.removed[1].newest)
		return held.cleared.Before(removal) && held.fullyRemovedBy(removal) && removal.Time <= newest
	}
	return false
}
