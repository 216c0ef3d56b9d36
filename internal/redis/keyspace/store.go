// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/db"
	"lateral/internal/regions/region"
	"lateral/internal/storage/store"
)

// A Store is the interface through which this package uses a region. Its methods may be called
// concurrently.
type Store interface {
	Name() string
	Mode() string
	Attributes() *cache.Attributes // defaults for elements stored without attributes
	Acks() bool                    // writes must be acknowledged by peers; see AwaitSince
	Asks() bool                    // a key that is not in memory may be found elsewhere by Do
	Waits() bool                   // a write returns only when peers have received it (Strict)
	Now() int64                    // ms since 1970, on the clock used for TTLs
	Len() int
	Expiring() int // number of elements that have a TTL
	// FieldStats counts the hashes with a field that expires, and the fields that have expired.
	FieldStats() (hashes int, expired uint64)
	// Gone returns how many elements have expired and how many have been evicted.
	Gone() (expired, evicted uint64)

	// Loaded reports whether the region can serve clients. now must be a recent result of Now. The
	// answer may change at any time, in either direction.
	Loaded(now int64) bool
	// AwaitLoaded waits until the region is loaded, for a bounded time or until ctx is done. The
	// error wraps cache.ErrLoading and gives the reason.
	AwaitLoaded(ctx context.Context) error
	// ModeRefusal returns why a database refuses commands although it may have a primary, or "". Its
	// commands must then not be relayed either.
	ModeRefusal() string

	// Get reads a key from memory. now must be a recent result of Now. Get does not retain key.
	Get(now int64, key string) (cache.Element, bool)
	// Removals returns a counter that increases whenever the key is removed, locally or by a peer,
	// even if it was not in memory. Removing another key may increase it too.
	Removals(key string) uint64
	// Warm prefetches what Get and Do need for some keys.
	Warm(keys []string)
	// Do carries out a command; a Get may also read from disks, remote tiers and peers. It
	// does not wait for acknowledgements.
	Do(ctx context.Context, c cache.Command) (cache.Reply, error)
	// Put stores a value under a key. whole is the key followed by the value, and caller is
	// reported to watchers. If more is true, the write may be held back from peers until Tell. Put
	// does not wait for acknowledgements.
	Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error
	// Check returns the error with which Do would refuse a write.
	Check(c cache.Command) error
	// Freeze returns the node's time, and suspends expiry and eviction in all the node's regions
	// until Thaw.
	Freeze() (now int64)
	Thaw()
	// CheckMemory frees memory for a write that needs it, or returns cache.ErrMemory. Do and Put do
	// not make this check.
	CheckMemory() error
	// Tell sends peers the writes that were held back for batching (see cache.Command.More).
	Tell()
	// Scan returns about n keys in hash order, starting at a position, and the next position, which
	// is 0 at the end. Sample returns some of the keys in memory, starting at an arbitrary
	// position.
	Scan(from uint64, n int) (keys []string, next uint64)
	Sample(from uint64, n int) (keys []string)
	Watch(room int) (cache.Watcher, error)

	// AwaitSince waits until the writes made since began, a result of Now, are acknowledged by as
	// many peers as the region's settings require. It fails with cache.ErrNotReplicated.
	AwaitSince(ctx context.Context, began int64) error
	// Acked waits until all earlier writes are acknowledged by want peers, or ctx ends, and
	// returns how many have acknowledged them.
	Acked(ctx context.Context, want int) int
	// AckingPeers returns the number of peers that Acked can count at present.
	AckingPeers() int
}

// A Memory gives commands direct access to a region's memory, bypassing the Store. The Store's
// layers, and its copying of commands and elements, cost more than the actual work.
type Memory struct {
	Table *store.Table
	// A region is either a database or a cache region, so one of these two is nil.
	Database *db.DB
	Cache    *region.Region

	Persists bool // the region is stored in the data files
	Writable func() bool
}

// A Backend is the implementation of one region of a Keyspace.
type Backend struct {
	Store   Store
	Memory  *Memory // if nil, every access goes through Store
	Backing Backing // nil if the region can never have a backing tier
	// LocalReads lets an exact region answer reads under a lease; see Region.Confirms.
	LocalReads bool
}
