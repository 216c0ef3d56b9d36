// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"lateral/internal/base/cache"
)

// Deny keeps the delta d from bringing back members that replica has removed. It replaces each such
// member in d with the oldest tombstone that overrides it.
//
// A member counts as removed if the replica has received its write but does not hold it. received
// reports whether the replica has received the write with a given stamp. A member whose TTL was
// changed after the stamp time knownUpTo does not count as received, because the replica may have
// expired it under the old TTL.
//
// Deny returns the new tombstones, or nil if there are none. lasting reports whether any of them is
// for a member without a TTL.
func (d *Delta) Deny(replica *Collection, received func(cache.Stamp) bool, knownUpTo uint64) (removals *Delta, lasting bool) {
	removals = &Delta{header: d.header}
	var kept []Member
	for _, m := range d.written {
		stamp, held := m.stamp, replica.Has(m.Name)
		forgotten := received(stamp) && m.changedAt() <= max(knownUpTo, stamp.Time)
		// Keep the member unless the replica has removed it. If the replica already has a tombstone
		// for it, still add one to d, because merging d may purge the replica's tombstone first.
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
