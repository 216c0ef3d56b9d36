// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// Nodes that share a remote tier exchange whole versions of a collection, and cannot know when all
// of them have seen a removal. Each version therefore carries its most recent tombstones, within
// the limits below. For anything older, the version is authoritative: a member that it does not
// contain has been removed.
const (
	// SharedRemovalTime is how long a version carries a tombstone. It is at least as long as a
	// write may wait for a remote tier.
	SharedRemovalTime = 30 * time.Minute
	// SharedRemovedBytes limits the size of a version's tombstones. The last tombstone may cross
	// the limit.
	SharedRemovedBytes = 32 << 10
)

// SharedSince takes the stamp time of a version written to a remote tier, and returns the time
// SharedRemovalTime earlier. The version may omit tombstones up to that time.
func SharedSince(version uint64) uint64 {
	since := cache.Stamp{Time: version}.UnixMilli() - SharedRemovalTime.Milliseconds()
	return cache.StampAt(max(since, 0), 0).Time
}

// Shared returns what is written to a remote tier: all members of the collection, and the
// tombstones that are recent relative to the given stamp.
func (c *Collection) Shared(version cache.Stamp) *Delta {
	d := c.Whole()
	since := SharedSince(version.Time)
	d.removed = slices.DeleteFunc(d.removed, func(m Member) bool { return m.stamp.Time <= since })
	if c.RemovedBytes() <= SharedRemovedBytes {
		return d
	}
	slices.SortStableFunc(d.removed, func(a, b Member) int { return b.stamp.Compare(a.stamp) })
	size := 0
	for i, m := range d.removed {
		size += d.kind.size(&m)
		if size >= SharedRemovedBytes {
			d.removed = d.removed[:i+1]
			break
		}
	}
	return d
}

// A Version is a whole collection, as one node wrote it to a remote tier.
type Version struct {
	whole   *Collection
	horizon uint64 // removals up to this time may have left no tombstone
}

// VersionOf decodes v, the value of an element with the stamp s.
func VersionOf(v cache.Value, s cache.Stamp) (Version, error) {
	d, err := DeltaOf(v, s)
	if err != nil {
		return Version{}, err
	}
	oldest, size := s.Time, 0
	for _, m := range d.removed {
		oldest = min(oldest, m.stamp.Time)
		size += d.kind.size(&m)
	}
	horizon := SharedSince(s.Time)
	if size >= SharedRemovedBytes || len(d.removed) >= fields.MaxRemoved {
		horizon = max(horizon, oldest)
	}
	return Version{d.Collect(), horizon}, nil
}

// Collection returns the members and tombstones.
func (v Version) Collection() *Collection { return v.whole }

// Join merges two versions of one kind, member by member.
func (v Version) Join(other Version) *Collection {
	joined := Empty(v.whole.kind).Merge(v.without(other), 1)
	joined.Apply(other.without(v), 1)
	return joined
}

// without returns v as a delta, minus the members that the other version has removed so long ago
// that it has no tombstone for them.
func (v Version) without(other Version) *Delta {
	d := v.whole.Whole()
	d.written = slices.DeleteFunc(d.written, func(m Member) bool {
		inRange := m.changedAt() <= other.horizon && !m.stamp.Before(other.whole.born)
		return inRange && !other.whole.Has(m.Name)
	})
	return d
}
