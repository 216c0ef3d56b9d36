// SPDX-License-Identifier: Apache-2.0

// Package bulkload coordinates the nodes during an import. It implements the protocol that blocks their
// clients, and checks whether the new data fits on every node. Package restore uses it.
//
// Two mechanisms keep clients away from a region:
//
//   - A hold (hold.go) is a lease that the importing node takes on every linked node, and keeps
//     renewing. It works in every region mode, excludes other imports, and expires if its owner is
//     lost.
//   - A marker is a special key in a database that Redis clients cannot address. An import that
//     loads in place writes it before the first change and removes it after the last. So any replica
//     or file that contains only part of the import also contains the marker, even after a crash.
//
// Requests and reports are JSON, and are sent to all linked nodes over the mesh.
package bulkload

import (
	"context"

	"lateral/internal/storage/journal"
)

// A Node is the interface through which an import uses the node that it runs on. Its writes succeed
// even while the import keeps clients out of the regions.
type Node interface {
	Holds() *Holds
	Damage() Damage
	// RefuseWrites makes the node refuse the writes of Go programs and HTTP clients to a database while
	// isPassedThrough returns true for it.
	RefuseWrites(isPassedThrough func(region string) bool)
	// Marked reports whether a region contains the marker key, which shows that an import is
	// unfinished.
	Marked(region string) bool
	// CheckWritable fails if a region takes no writes now.
	CheckWritable(region string) error
	// Measure returns the size that p would occupy and, for a merge, the size of the element that it
	// would replace. It fails if the region would reject p. It consumes p's value, which must not be
	// written afterwards.
	Measure(p *Put, merges bool) (size, replaced Size, err error)
	// Has reports whether a region has a key, in memory or in a tier.
	Has(ctx context.Context, region, key string) (bool, error)
	// Version returns the version timestamp of a key in memory, as LATERAL.CHANGED does, or 0.
	Version(region, key string) uint64
	// WatchRemovals begins to record the keys that clients remove from any database.
	WatchRemovals() *journal.RemovalWatch
	// Begin starts an import. It clears the regions listed in cleared, and writes the marker key of
	// an unfinished import to the databases listed in marked. All changes to databases happen in
	// one step.
	Begin(ctx context.Context, cleared, marked []string) error
	// Write stores one or more elements of one region, or applies steps. The steps of databases are
	// applied together or not at all. Write may block while peers, tiers and files catch up.
	Write(ctx context.Context, puts []Put) <-chan Receipt
	// Settle waits until the linked nodes have received the writes to the regions. For each region
	// it returns a version timestamp that lies after these writes and before any later write.
	Settle(ctx context.Context, regions []string) (map[string]uint64, error)
	// Unmark removes the marker key from the regions, to show that the import is complete.
	Unmark(ctx context.Context, regions []string) error
}

// Damage lets a restore end the wait of a node whose data files were damaged.
type Damage interface {
	// Waits reports whether the node serves nothing because of such damage. In that case it fails,
	// unless the caller replaces all keys and no other host can have the data.
	Waits(replacesAll bool) (bool, error)
	// TakeOver makes a waiting node writable. The caller must hold all regions, so that no client
	// sees the damaged data.
	TakeOver(ctx context.Context) error
}

// A Put writes one element, replacing any existing one. Without a Key, its value is an encoded
// journal.Step for the region.
type Put struct {
	Region string
	journal.StagedKey
}

// A Receipt is the outcome of some writes.
type Receipt struct {
	// Before and Time are stamp times. They enclose these writes to databases, and no others.
	Before, Time uint64
	Kept         int // the number of imported keys that a switch has discarded
	Err          error
}

// A Size is the amount that elements count against each limit.
type Size struct {
	Keys      int64 `json:"keys"`      // counted against MaxObjects
	Bytes     int64 `json:"bytes"`     // counted against MaxBytes
	Memory    int64 `json:"memory"`    // counted against the memory limit
	Evictable int64 `json:"evictable"` // the part of Memory that the node may evict
}

// Add adds the size of another part of an element.
func (s *Size) Add(part Size) {
	*s = Size{s.Keys + part.Keys, s.Bytes + part.Bytes, s.Memory + part.Memory, s.Evictable + part.Evictable}
}

// Grow adds to s the growth caused by overwriting an element. size and replaced are the sizes of
// the new and the old element. An element that shrinks counts as zero growth, because it may be
// written last, and then frees no space for the others.
func (s *Size) Grow(size, replaced Size) {
	more := max(size.Memory-replaced.Memory, 0)
	s.Keys += size.Keys - replaced.Keys
	s.Bytes += max(size.Bytes-replaced.Bytes, 0)
	s.Memory += more
	s.Evictable += more - max(size.permanent()-replaced.permanent(), 0)
}

func (s Size) permanent() int64 { return s.Memory - s.Evictable }

// A Report describes the memory use and limits of one node.
type Report struct {
	Name     string           `json:"name"`
	Limit    int64            `json:"limit"`    // bytes of memory for data; 0 means no limit
	Overhead int64            `json:"overhead"` // bytes by which heap overhead currently lowers Limit
	Used     Size             `json:"used"`     // the total of all regions
	Regions  map[string]Usage `json:"regions"`  // the requested regions whose elements this node stores
	Busy     bool             `json:"busy"`     // another import holds the node
	InSync   bool             `json:"in_sync"`  // the node has all committed writes of the databases
}

// A Usage describes the size and limits of one region on one node.
type Usage struct {
	Size
	MaxKeys  int64  `json:"max_keys"`  // < 0: no limit
	MaxBytes int64  `json:"max_bytes"` // 0: no limit
	Tiered   bool   `json:"tiered"`    // a disk or remote tier stores what does not fit in memory
	Remote   bool   `json:"remote"`    // the region has a remote tier other than a backing tier
	Lost     uint64 `json:"lost"`      // number of evicted elements that no tier has kept
	// the region contains the marker key of an unfinished import, which Size does not count
	Marked bool `json:"marked"`
	// Stages is true if the region can build keys in a stage (see journal.Step). Stage is the ID of
	// its current stage, or 0.
	Stages bool   `json:"stages"`
	Stage  uint64 `json:"stage"`

	// Limit is the database's own memory limit (maxmemory-dbN), or 0. Each key counts against it
	// with its Bytes plus KeyOverhead.
	Limit       int64 `json:"limit"`
	KeyOverhead int64 `json:"key_overhead"`
}

type exemption struct{}

// Exempt returns a context for an import's own calls, which may access regions that the import has
// closed to clients.
func Exempt(ctx context.Context) context.Context { return context.WithValue(ctx, exemption{}, true) }

// IsExempt reports whether a context derives from a result of Exempt.
func IsExempt(ctx context.Context) bool { return ctx.Value(exemption{}) != nil }

// The reasons that clients are given when an import blocks a region.
const (
	WhyHeld   = "an import is loading it"
	WhyMarked = "an interrupted import has loaded only some of its keys; repeat it with --flush or --merge, or restore the latest before-import or before-restore"
)
