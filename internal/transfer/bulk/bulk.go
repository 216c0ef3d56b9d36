// SPDX-License-Identifier: Apache-2.0

// Package bulk lets one node rewrite whole regions while the clients of all nodes wait. It has the protocol
// for that, and decides whether data fits. Package restore uses it for imports.
//
// Two things keep clients from a region:
//
//   - A hold (hold.go) is a lease that the writing node takes on every linked node, and renews. It works in
//     every mode, excludes other imports, and ends by itself when its owner is lost.
//   - A marker is an element of an ordered region that no Redis client can name. It is written before the
//     first change and removed after the last. So every copy and every file that has a part of the changes has
//     the marker too, whatever crashes or is cut off.
//
// Requests and reports are JSON, in questions to all linked nodes. A node of an earlier build answers with
// nothing: it is neither held nor measured.
package bulk

import (
	"context"

	"lateral/cache"
)

// A Node is what an import needs of the node on which it runs. Its writes ignore holds and markers.
type Node interface {
	Holds() *Holds
	// Marked reports whether a region has a marker.
	Marked(region string) bool
	// CheckWritable fails if a region takes no writes now.
	CheckWritable(region string) error
	// Measure returns what a Put takes, and what the element that it would replace does. It fails if the
	// region would refuse the Put. It uses up the value.
	Measure(p *Put) (size, replaced Size, err error)
	// Begin clears some regions and marks some, in one step as far as they are ordered.
	Begin(ctx context.Context, cleared, marked []string) error
	// Write stores one or more elements in one region that is not exact. The channel receives the outcome when
	// peers and tiers can take more.
	Write(ctx context.Context, puts []Put) <-chan error
	// Settle waits until the linked nodes have the writes to some regions. It returns for each a version
	// time after those writes, and before later ones.
	Settle(ctx context.Context, regions []string) (map[string]uint64, error)
	// Unmark removes the markers of some regions.
	Unmark(ctx context.Context, regions []string) error
}

// A Put replaces an element.
type Put struct {
	Region, Key string
	Value       cache.Value
	Expires     int64 // ms since 1970; 0: by the region's default
	Part        *Part // in place of Value; the region is sequential
}

// A Part is a piece of a large value. It is written when the one before it has been.
type Part struct {
	Payload        string // as DUMP returns it
	Offset, Length int    // of a string: where the piece belongs, and the size of the whole
	Ahead          int64  // ms by which the region's clock is ahead of the payload's times
	Later          bool   // it adds to the key, and is dropped if that has expired or was evicted
	Creates        bool   // it is never dropped, because the fields before it may all have expired

	// Measured belongs to Node.Measure, which is given the same for all parts of a value.
	Measured *cache.Value
}

// A Size is what elements count against the limits.
type Size struct {
	Keys      int64 `json:"keys"`      // MaxObjects
	Bytes     int64 `json:"bytes"`     // MaxBytes
	Memory    int64 `json:"memory"`    // the data's share of the memory limit
	Evictable int64 `json:"evictable"` // the part of Memory that the node may evict
}

// Add adds a further part of an element.
func (s *Size) Add(part Size) {
	*s = Size{s.Keys + part.Keys, s.Bytes + part.Bytes, s.Memory + part.Memory, s.Evictable + part.Evictable}
}

// Grow adds an element that replaces another. One that shrinks makes no room, since it may be written last.
func (s *Size) Grow(size, replaced Size) {
	more := max(size.Memory-replaced.Memory, 0)
	s.Keys += size.Keys - replaced.Keys
	s.Bytes += max(size.Bytes-replaced.Bytes, 0)
	s.Memory += more
	s.Evictable += more - max(size.permanent()-replaced.permanent(), 0)
}

func (s Size) permanent() int64 { return s.Memory - s.Evictable }

// A Report is the state of one node.
type Report struct {
	Name     string           `json:"name"`
	Limit    int64            `json:"limit"`    // of the memory for data; 0: none
	Overhead int64            `json:"overhead"` // by which the state of the heap has lowered Limit
	Used     Size             `json:"used"`     // the memory of all regions
	Regions  map[string]Usage `json:"regions"`  // those that were asked for, if the node stores their elements
	Busy     bool             `json:"busy"`     // another import holds the node
}

// A Usage is the state of one copy of a region.
type Usage struct {
	Size
	MaxKeys  int64  `json:"max_keys"`  // < 0: no limit
	MaxBytes int64  `json:"max_bytes"` // 0: no limit
	Tiered   bool   `json:"tiered"`    // a disk or remote tier takes what memory cannot hold
	Remote   bool   `json:"remote"`    // it is a remote tier
	Lost     uint64 `json:"lost"`      // elements that were evicted, and are in no tier
	Marked   bool   `json:"marked"`    // Size does not count the marker

	// Limit is the database's own, or 0. Against it a key counts KeyOverhead beside its Bytes.
	Limit       int64 `json:"limit"`
	KeyOverhead int64 `json:"key_overhead"`
}

type exemption struct{}

// Exempt returns a context whose calls do not wait for a hold or a marker.
func Exempt(ctx context.Context) context.Context { return context.WithValue(ctx, exemption{}, true) }

// IsExempt reports whether a context derives from a result of Exempt.
func IsExempt(ctx context.Context) bool { return ctx.Value(exemption{}) != nil }

// The reasons for which an import keeps clients from a region.
const (
	WhyHeld   = "an import is loading it"
	WhyMarked = "an import was cut off and has left a part of its keys; bring its host back, or repeat it with --flush or --merge"
)
