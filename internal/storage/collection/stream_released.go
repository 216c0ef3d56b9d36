// SPDX-License-Identifier: Apache-2.0

package collection

import "math"

// ReleasedOwner is stored as the consumer of a pending entry that XNACK has released, and that
// therefore belongs to no consumer. Pending.Delivered is then not a time, but the entry's position
// in the group's queue of released entries, counted from 1.
//
// A server that loads an RDB file takes such an entry for one that
// an ordinary consumer received in 1970. The entry can thus be claimed at once there, too.
const ReleasedOwner = "lateral:released"

// lastPosition limits the positions of released entries, which an imported file may have chosen.
const lastPosition = 1 << 61

// Released reports whether XNACK has released the entry, and no consumer has claimed it since.
func (p Pending) Released() bool { return p.Consumer == ReleasedOwner }

// IdleSince returns the time of the last delivery. As in Redis, it is 0 for a released entry.
func (p Pending) IdleSince() int64 {
	if p.Released() {
		return 0
	}
	return p.Delivered
}

func (p Pending) position() int64 { return min(max(p.Delivered, 1), lastPosition) }

// NextReleasedPosition returns the position behind all released entries of a group.
func (c *Collection) NextReleasedPosition(group string) int64 {
	for p := range c.PendingOf(group, ReleasedOwner).byPriority(math.MaxInt64) {
		return p.position() + 1
	}
	return 1
}

// ReleasedOwnerAsConsumer returns ReleasedOwner as a consumer of a group, for checksums. A stream that
// release a7161a0a has imported stores that consumer. Otherwise it is derived from the first released entry.
func (c *Collection) ReleasedOwnerAsConsumer(group string) (_ Consumer, listed bool) {
	if value, stored := c.Get(string(consumerName(nil, group, ReleasedOwner))); stored {
		return parseConsumer(ReleasedOwner, value), true
	}
	for p := range c.PendingOf(group, ReleasedOwner).All() {
		return Consumer{Name: ReleasedOwner, Seen: p.Delivered, Active: p.Delivered}, true
	}
	return Consumer{}, false
}
