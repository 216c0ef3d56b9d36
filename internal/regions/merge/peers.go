// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"time"

	"lateral/cache"
)

// Peers is what a layer asks about the other nodes that hold its region. The functions may be called
// under the lock of a shard.
type Peers struct {
	// MaxAbsence is how long a node without a link counts. Unless the node is Alone, tombstones
	// are kept for at least that long, since an element may have a longer lifetime than its region.
	MaxAbsence time.Duration

	// Renews reports whether this node rewrites the old elements of a writer (compat.go). nil is never.
	Renews func(writer cache.NodeID) bool

	// Stable returns up to which time (cache.Stamp.Time) every node that holds
	// the region has every change of it, 0 if that is not known of any: so far
	// removals need not be remembered. nil is always 0.
	Stable func() uint64

	// Direct returns the part of the stable time that each node has reported itself, behind its changes. nil is all.
	Direct func() uint64

	// Had reports whether what was written with a stamp has been here. It is asked
	// about what a peer holds and this node does not, where the removal may be
	// forgotten (see Layer.resurrects). nil is always.
	Had func(s cache.Stamp) bool

	// Unanswered returns for how long after its arrival here a removal by a peer
	// cannot have been answered there and be known to a caller of this node: with
	// acknowledgements by all, a round trip. nil is never.
	Unanswered func(writer cache.NodeID) time.Duration

	// Alone reports whether no other node holds the region, or is expected to:
	// nothing can have been missed then. nil is never.
	Alone func() bool

	// Plain reports whether a node holds the region that knows no lifetime
	// apart from the value. Then Expire writes the element as a put does. nil is
	// never.
	Plain func() bool
}

// HasLegacy reports whether a node knows no lifetime apart from the value.
func (p *Peers) HasLegacy() bool { return p.Plain != nil && p.Plain() }

func (p *Peers) alone() bool { return p.Alone != nil && p.Alone() }

// RetentionOf returns how long a region with a setting keeps a tombstone that not every node is known to have.
func (p *Peers) RetentionOf(setting time.Duration) time.Duration {
	if setting >= p.MaxAbsence || p.alone() {
		return setting
	}
	return p.MaxAbsence
}
