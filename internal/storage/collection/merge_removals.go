// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/cache"

// LastRemoval returns the stamp time of the newest removal, of the key or of a member, that the
// collection has a tombstone for. It returns 0 if there is none.
func (c *Collection) LastRemoval() uint64 {
	return max(c.cleared.Time, c.removed[0].newest, c.removed[1].newest)
}

// LosesLaterChanges reports whether removing the key at the given stamp also discards changes to v,
// a hash or a delta, that were made after the removal. That happens if the hash was created before
// the removal. Replicas can disagree on when a hash was created (Born), if only some of them saw it
// become empty.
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
