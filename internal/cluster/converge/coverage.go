// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"cmp"
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A Coverage is a version vector that records which writes a replica has received. If a version is
// covered but absent from the replica, it must have been removed. This lets replicas merge without
// tombstones (Bieniusa et al., "An optimized conflict-free replicated set", 2012). The zero value
// covers nothing.
type Coverage struct {
	// Writers maps each writer to the stamp time up to which all its changes have been applied.
	Writers map[cache.NodeID]uint64
	// Evicted is the stamp time of the newest version that may be absent because it was evicted.
	Evicted uint64
	// Restored is true if some of the data came from a node's files, or if an unreachable member
	// was dropped (Frontier.DropUnreachable).
	Restored bool
}

// MaxWriters limits the size of a Coverage. Each process that writes adds an entry, so beyond this
// limit the oldest are dropped.
const MaxWriters = 2048

// Covers reports whether the replica has received the write with stamp s.
func (c *Coverage) Covers(s cache.Stamp) bool { return s.Time <= c.Writers[s.Node] }

// Raise records that a writer's changes up to a stamp time have been received.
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

// Merge adds another replica's coverage to c. Call it only after the two replicas have been synced.
func (c *Coverage) Merge(other *Coverage) {
	for writer, time := range other.Writers {
		c.Raise(writer, time)
	}
	c.Evicted = max(c.Evicted, other.Evicted)
	c.Restored = c.Restored || other.Restored
}

// Clone returns a deep copy.
func (c *Coverage) Clone() Coverage { return Coverage{maps.Clone(c.Writers), c.Evicted, c.Restored} }

// Exceeds reports whether c covers a write that other does not.
func (c *Coverage) Exceeds(other *Coverage) bool {
	for writer, time := range c.Writers {
		if time > other.Writers[writer] {
			return true
		}
	}
	return false
}

// Common returns the stamp time of the newest write that both c and other cover, or 0.
func (c *Coverage) Common(other *Coverage) uint64 { return c.commonBefore(other, math.MaxUint64) }

// commonBefore finds, for each writer, the last write that both c and other cover. It returns the
// newest of these times that is before end, or 0.
func (c *Coverage) commonBefore(other *Coverage, end uint64) (newest uint64) {
	for writer, time := range c.Writers {
		if common := min(time, other.Writers[writer]); common < end {
			newest = max(newest, common)
		}
	}
	return newest
}

// CompleteUntil returns a stamp time up to which c has received every write that the other replica
// has received.
//
// The result is at most the time that Common returns, and may be earlier. Both replicas may have
// received one writer's latest write from a third replica, while c still lacks older writes of
// another writer.
func (c *Coverage) CompleteUntil(other *Coverage) uint64 {
	until := c.Common(other)
	for writer, theirs := range other.Writers {
		own, known := c.Writers[writer]
		if own >= theirs {
			continue
		}
		// c has nothing from this writer, so it is complete only up to the writer's first write.
		// That time is not recorded, so estimate it from the other writers.
		if !known {
			own = c.commonBefore(other, theirs)
		}
		until = min(until, own)
	}
	return until
}

// Newest returns the stamp time of the newest write that c covers, or 0.
func (c *Coverage) Newest() uint64 { return c.Common(c) }

// Append appends the encoding of c to b: a flags byte (1 means Restored), Evicted as a uint64, and
// one stamp per writer, sorted by ID.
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

// ReadCoverage decodes the rest of r as a Coverage encoded by Append.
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
