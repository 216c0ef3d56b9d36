// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A Coverage says which writes a replica has had: a version vector. A covered version of which the replica has
// no trace was removed, so replicas can be merged without tombstones (Bieniusa et al., "An optimized
// conflict-free replicated set", 2012). The zero value covers nothing.
type Coverage struct {
	// Writers has for each writer the time up to which all its changes have been applied.
	Writers map[cache.NodeID]uint64
	// Evicted is the time of the newest version that may be missing for lack of room.
	Evicted uint64
	// Restored says that some of the data has come from a node's files, or that a member has lapsed (Frontier.Lapse).
	Restored bool
}

// MaxWriters bounds a Coverage. Each process that writes is a writer; the oldest are dropped.
const MaxWriters = 2048

// Covers reports whether the replica has had a version.
func (c *Coverage) Covers(s cache.Stamp) bool { return s.Time <= c.Writers[s.Node] }

// Raise adds a writer's changes up to a time.
func (c *Coverage) Raise(writer cache.NodeID, time uint64) {
	if time <= c.Writers[writer] {
		return
	}
	if c.Writers == nil {
		c.Writers = map[cache.NodeID]uint64{}
	}
	c.Writers[writer] = time
	if len(c.Writers) > MaxWriters {
		byTime := func(a, b cache.NodeID) int { return cmp.Compare(c.Writers[a], c.Writers[b]) }
		delete(c.Writers, slices.MinFunc(slices.Sorted(maps.Keys(c.Writers)), byTime))
	}
}

// Merge adds what another replica has had, once the two have been compared.
func (c *Coverage) Merge(other *Coverage) {
	for writer, time := range other.Writers {
		c.Raise(writer, time)
	}
	c.Evicted = max(c.Evicted, other.Evicted)
	c.Restored = c.Restored || other.Restored
}

// Clone returns a copy that shares nothing.
func (c *Coverage) Clone() Coverage { return Coverage{maps.Clone(c.Writers), c.Evicted, c.Restored} }

// Exceeds reports whether the replica has had a write that another lacks.
func (c *Coverage) Exceeds(other *Coverage) bool {
	for writer, time := range c.Writers {
		if time > other.Writers[writer] {
			return true
		}
	}
	return false
}

// Common returns the time of the newest write that two replicas have both had, or 0.
func (c *Coverage) Common(other *Coverage) uint64 { return c.commonBefore(other, math.MaxUint64) }

// commonBefore is Common among the writers of which the last common write is before a time.
func (c *Coverage) commonBefore(other *Coverage, end uint64) (newest uint64) {
	for writer, time := range c.Writers {
		if common := min(time, other.Writers[writer]); common < end {
			newest = max(newest, common)
		}
	}
	return newest
}

// CompleteUntil returns a time up to which this replica has had all the writes of another. It is at most that
// of Common, which alone proves nothing: a third replica may have brought that write to both.
func (c *Coverage) CompleteUntil(other *Coverage) uint64 {
	until := c.Common(other)
	for writer, theirs := range other.Writers {
		own, known := c.Writers[writer]
		if own >= theirs {
			continue
		}
		if !known { // when it began to write is not recorded
			own = c.commonBefore(other, theirs)
		}
		until = min(until, own)
	}
	return until
}

// Newest returns the time of the newest write that the replica has had, or 0.
func (c *Coverage) Newest() uint64 { return c.Common(c) }

// Append appends the encoding: a byte (1: Restored), uint64 Evicted, and a stamp for each writer, by their ids.
func (c *Coverage) Append(b []byte) []byte {
	var flags byte
	if c.Restored {
		flags = 1
	}
	b = binary.BigEndian.AppendUint64(append(b, flags), c.Evicted)
	for _, writer := range slices.Sorted(maps.Keys(c.Writers)) {
		b = valuecodec.AppendStamp(b, cache.Stamp{Time: c.Writers[writer], Node: writer})
	}
	return b
}

// ReadCoverage reads the rest of r as the result of Append.
func ReadCoverage(r *valuecodec.Reader) (c Coverage) {
	c.Restored = r.Byte()&1 != 0
	c.Evicted = r.Uint64()
	if len(r.Rest) > MaxWriters*valuecodec.StampSize {
		r.Fail("too many writers")
	}
	for r.Rest != "" && r.Bad == "" {
		s := r.Stamp()
		c.Raise(s.Node, s.Time)
	}
	return c
}
