// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"lateral/cache"
)

// Deny finds the members of d that replica once had but has since removed, and replaces each in d
// with the oldest tombstone that overrides it. had reports whether the replica has received the
// write with a given stamp. A member whose TTL was changed after the time known does not count as
// received, because the replica may have expired it under the old TTL.
//
// Deny returns the new tombstones, or nil if there are none. lasting reports whether any of them is
// for a member without a TTL.
func (d *Delta) Deny(replica *Collection, had func(cache.Stamp) bool, known uint64) (removals *Delta, lasting bool) {
	removals = &Delta{header: d.header}
	var kept []Member
	for _, m := range d.written {
		stamp, held := m.stamp, replica.Has(m.Name)
		forgotten := had(stamp) && m.changedAt() <= max(known, stamp.Time)
		// Deny a member even if the replica has a tombstone for it, because merging this delta may
		// purge that tombstone first.
		if held || (!forgotten && !replica.hasSameOrNewer(&m, false)) {
			kept = append(kept, m)
			continue
		}
		stamp.Node++
		removals.removed = append(removals.removed, newMember(m.Name, "", stamp))
		lasting = lasting || m.Deadline() == 0
	}
	if len(removals.removed) == 0 {
		return nil, false
	}
	d.written, d.removed = kept, append(d.removed, removals.removed...)
	return removals, lasting
}
