// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"time"

	"lateral/internal/base/cache"
)

// Peers holds the callbacks through which a Layer learns about the other nodes that hold its
// region. They may be called under a shard lock.
type Peers struct {
	// MaxAbsence is how long a disconnected node remains a member. Unless this node is Alone,
	// tombstones are retained for at least that long, because an element's TTL may be longer than
	// the region's default.
	MaxAbsence time.Duration

	// Stable returns the time (cache.Stamp.Time) up to which every node that holds the region has
	// received every change, or 0 if that is unknown. Tombstones up to that time can be purged. A
	// nil function counts as 0.
	Stable func() uint64

	// Direct returns a stricter form of Stable, computed only from reports that came directly from
	// each node. Such a report arrives after the changes that the node logged before it. If Direct
	// is nil, all reports count as direct.
	Direct func() uint64

	// HasReceived reports whether this node has ever received the write with stamp s. It is called for an
	// element that a peer holds and this node does not, when the tombstone may have been evicted
	// (see Layer.resurrects). A nil function counts as true.
	HasReceived func(s cache.Stamp) bool

	// Unanswered returns how long a peer may take to acknowledge its removal to its own caller,
	// after the removal has arrived here. During that time, no caller on this node can know of the
	// removal. If writes wait for all peers, this is one round trip. A nil function counts as 0.
	Unanswered func(writer cache.NodeID) time.Duration

	// Alone reports whether no other node holds the region or is expected to, in which case no
	// change can have been missed. A nil function counts as false.
	Alone func() bool
}

func (p *Peers) alone() bool { return p.Alone != nil && p.Alone() }

// RetentionOf returns the effective tombstone retention for a configured one: at least MaxAbsence,
// unless this node is alone.
func (p *Peers) RetentionOf(setting time.Duration) time.Duration {
	if setting >= p.MaxAbsence || p.alone() {
		return setting
	}
	return p.MaxAbsence
}
