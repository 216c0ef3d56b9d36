// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"lateral/cache"
)

// Deny replaces members of the delta by the least tombstones that take them: those that a replica has had,
// and does not hold. It spares one with a lifetime that was changed after known, which may have expired there.
// It returns these tombstones, or nil if there are none, and whether any is of a member without a lifetime.
func (d *Delta) Deny(replica *Collection, had func(cache.Stamp) bool, known uint64) (removals *Delta, lasting bool) {
	removals = &Delta{header: d.header}
	var kept []Member
	for _, m := range d.written {
		stamp, held := m.stamp, replica.Has(m.Name)
		forgotten := had(stamp) && m.changedAt() <= max(known, stamp.Time)
		// A tombstone is no protection: the merge of this delta may purge it first.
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
