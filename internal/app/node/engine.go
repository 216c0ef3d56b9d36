// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"time"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/cached"
	"lateral/internal/regions/exact"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/snapshots"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/bulk/ingest"
)

// An engine holds the elements of one region. A memoryEngine has them in memory, with auxiliaries; a groups.Region has
// them in a Raft group. regions.create chooses the engine. What differs between them is a method here, or of Region.
//
// All methods may be called concurrently. A pointer or a function that is passed through an
// interface escapes to the heap, so commands are passed by value.
type engine interface {
	Name() string
	Mode() coherence.Mode
	// Attributes returns those of elements that are put without their own.
	Attributes() *cache.Attributes

	reader
	writer
	loader
	inspector
	ingest.Target
	// Housekeep is called once a second, always by the same goroutine.
	Housekeep(now time.Time)
}

// A reader answers what Region.Read and Region.Get do not find in memory.
type reader interface {
	// Asks reports whether Find can find a key that memory does not have.
	Asks() bool
	// Find is the second half of a get, after a miss in memory.
	Find(ctx context.Context, key string) (cache.Element, bool, error)
	// Current is a get that sees the write of the token in ctx. If asked is false, it has done
	// nothing, and an ordinary get is sufficient.
	Current(ctx context.Context, key string) (e cache.Element, asked, ok bool, err error)
	// Load is Find, and if nothing is found loads the value from its source.
	Load(ctx context.Context, key string, from cached.Source) (cache.Element, error)

	// Peek returns a live element from this node's memory for an operator. It counts as no access,
	// and does not wait until the region is loaded.
	Peek(now int64, key string) (cache.Element, bool)
	// Len counts the elements in this node's memory.
	Len() int
	// Scan returns about n keys in this node's memory from a cursor on, and the next cursor.
	Scan(now int64, from uint64, n int) (keys []string, next uint64)
	// ScanAll is Scan of memory and disks.
	ScanAll(now int64, from uint64, n int) (keys []string, next uint64)

	// Timeless reports whether Region.Read may be given 0 in place of the time.
	Timeless() bool

	// Exact returns the state of the Raft group; a listener forwards its commands to the
	// leader. It is nil if they run on this node.
	Exact() *exact.Region
}

// A writer changes the region, and waits for other nodes.
type writer interface {
	// Execute carries out a command, which may also be a read. With await it first waits until the
	// region is loaded. That is done here, because each further call would copy the reply again.
	Execute(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	// PutText is a put that needs no waiting. After false the caller has to use Region.Do.
	PutText(key, value string) bool
	// Writable reports whether Region.Do would accept a write of the application.
	Writable() bool
	// CheckWrite returns the error with which Region.DoLoaded would refuse a write.
	CheckWrite(c cache.Command) error
	// CheckMemory makes room for a write that needs memory, or fails with cache.ErrMemory. It is cheap
	// enough for every command. Region.Do calls it; a caller of DoLoaded has to.
	CheckMemory() error
	// Outdated names a member that cannot hold extensions (package collection), or returns "". It is
	// cheap enough for every command.
	Outdated() string
	// SetMerger sets the function that merges concurrent writes to one key.
	SetMerger(merge.Merger)

	// Validate returns the error with which Execute would refuse a command before it changes anything.
	Validate(c cache.Command) error
	// HoldKey and Invalidate are the steps of Region.Change before and after the source is changed.
	// release is called last.
	HoldKey(ctx context.Context, key string) (release func(), err error)
	Invalidate(ctx context.Context, removal cache.Command) error

	// CheckAtomic fails unless a conditional write is atomic for the whole cluster, as locks need.
	CheckAtomic() error
	// Changes returns a channel that receives when this node has applied a change to the key,
	// until stop is called. It fails as CheckAtomic does.
	Changes(key string) (changed <-chan struct{}, stop func(), err error)

	// Strict reports whether memory is served under leases only, so that removals wait for peers.
	Strict() bool
	// Awaits reports whether AwaitSince may have to wait.
	Awaits() bool
	// AwaitSince waits until this node's writes are acknowledged as the region's settings say. It
	// does not wait for large values from before began (ms of Node.Now).
	AwaitSince(ctx context.Context, began int64) error
	// Acked waits until want peers hold this node's writes, or ctx ends, and returns how many do.
	Acked(ctx context.Context, want int) int
	// Tell sends peers the writes that were held back by cache.Command.More.
	Tell()
}

// A loader says whether the region may answer clients, and why not. The answer can change at any
// time, in both directions.
type loader interface {
	// Loaded reports whether the region may answer at now, a recent result of Node.Now. It is
	// cheap enough for every command. After false, Region.AwaitLoaded decides.
	Loaded(now int64) bool
	// LoadedNow is Loaded for a caller without the time. It reads the clock only if necessary.
	LoadedNow() bool
	// LoadSignal returns a channel that is closed when LoadedNow may have become true. It may be
	// nil, and not every change is signalled, so the caller also polls.
	LoadSignal() <-chan struct{}
	// WhyLoading says why LoadedNow is false, or returns "" if there is no particular reason.
	WhyLoading() string
	// ModeRefusal says why clients are refused because other nodes serve the region in another
	// mode, or returns "".
	ModeRefusal() string
	// Unready says why the region keeps the node from being ready, or returns "".
	Unready() string
	// Unwritable says why every write fails at present, or returns "". It ignores ModeRefusal.
	Unwritable() string
}

// An inspector reports on the region to operators, watchers and package history.
type inspector interface {
	// Status returns the region's part of the node's status, without what the links know.
	Status() cache.RegionStatus
	// Counters is Status without what has to be computed from all links.
	Counters() cache.RegionStatus
	// Checksum is equal on equal replicas, and "" if the region is not replicated.
	Checksum() string
	// DescribeReplica fills in the digest, and what the replica is known to lack.
	DescribeReplica(st *cache.RegionStatus)
	// Memory returns the heap that the elements and the tombstones take.
	Memory() (data, tombstones int64)
	// Expiring counts the elements in memory that have a lifetime.
	Expiring() int
	// FieldStats counts the hashes in memory with a field that expires, and the fields that have expired.
	FieldStats() (hashes int, expired uint64)
	// Gone returns how many values have expired and how many were evicted since the start.
	Gone() (expired, evicted uint64)
	// Footprints and BytesOf are those of store.Table.
	Footprints(yield func(store.Footprint) bool)
	BytesOf(key string) int64
	// SampleReads and SampleWrites are store.Sampler.Start.
	SampleReads() (stop func() (keys []string, weight int))
	SampleWrites() (stop func() (keys []string, weight int))
	// NewSnapshot prepares an Image. A caveat says what it may lack.
	NewSnapshot(ctx context.Context) (_ snapshots.Snapshot, caveat string, err error)
	// Watch opens a queue of at most room events.
	Watch(room int) *store.Watcher
	// Fronted notes that a listener serves the region, which logs evictions by itself.
	Fronted()

	// Explain and Verify are Node.Explain and Node.Verify for this region.
	Explain(ctx context.Context, key string, out *cache.Explanation) error
	Verify(ctx context.Context, repair bool) ([]cache.RegionVerdict, error)
}
