// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"

	"lateral/cache"
	"lateral/internal/db"
	"lateral/internal/regions/region"
)

// A Store is what this package needs of a region. Its methods may be called concurrently.
type Store interface {
	Name() string
	Mode() string
	Attributes() *cache.Attributes // of elements put without their own
	Acks() bool                    // writes are to be acknowledged by peers: AwaitSince
	Asks() bool                    // a miss in memory may be found elsewhere: Do
	Waits() bool                   // a write returns only when peers have received it (Strict)
	Now() int64                    // ms since 1970, on the clock that lifetimes are judged by
	Len() int
	Expiring() int // of Len, the elements with a lifetime
	// FieldStats counts the hashes with a field that expires, and the fields that have expired.
	FieldStats() (hashes int, expired uint64)
	// Outdated names a member that cannot hold extensions (package collection), or returns "".
	Outdated() string
	// Gone counts elements that were removed because they expired and because the region was
	// full.
	Gone() (expired, evicted uint64)

	// Loaded reports whether the region may answer clients, at a time that Now has returned
	// recently. That may change at any time, in both directions.
	Loaded(now int64) bool
	// AwaitLoaded waits for that, for a bounded time or until ctx ends. The error is
	// cache.ErrLoading with the reason.
	AwaitLoaded(ctx context.Context) error

	// Get looks in memory, at a time that Now has returned recently. It does not keep the key.
	Get(now int64, key string) (cache.Element, bool)
	// Removals grows when the key is removed, here or by a peer, also if it is not
	// in memory. A removal of another key may count, too.
	Removals(key string) uint64
	// Warm prefetches what Get and Do need for some keys.
	Warm(keys []string)
	// Do carries out a command; a Get may also read from disks, remote tiers and peers. It
	// does not wait for acknowledgements.
	Do(ctx context.Context, c cache.Command) (cache.Reply, error)
	// Put stores a value under a key; whole is the key followed by the value. It does not wait
	// for acknowledgements. caller is reported to watchers; more is as in cache.Command.
	Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error
	// Check returns the error with which Do would refuse a write.
	Check(c cache.Command) error
	// Freeze returns the time of the node, and suspends expiry and eviction in all its regions until Thaw.
	Freeze() (now int64)
	Thaw()
	// CheckMemory makes room for a write that needs memory, or fails with cache.ErrMemory. Do and Put
	// do not check that.
	CheckMemory() error
	// Tell sends peers the writes that were held back by more.
	Tell()
	// Scan returns about n keys in hash order, from a position in it on, and the next
	// position, 0 at the end. Sample returns some keys in memory, from any position on.
	Scan(from uint64, n int) (keys []string, next uint64)
	Sample(from uint64, n int) (keys []string)
	Watch(room int) (cache.Watcher, error)

	// AwaitSince waits until the writes since a time of Now are acknowledged by as many peers as
	// the region's settings demand; the error is cache.ErrNotReplicated.
	AwaitSince(ctx context.Context, began int64) error
	// Acked waits until all earlier writes are acknowledged by want peers, or ctx ends, and
	// returns how many have acknowledged them.
	Acked(ctx context.Context, want int) int
}

// A Memory lets commands bypass a Store: its layers and copies of commands and elements cost more than the work itself.
type Memory struct {
	Region *region.Region
	// Database returns the engine that takes the writes at present. It is nil for a cache region.
	Database func() *db.DB
	Writable func() bool
}

// A Backend is what stands behind one region of a Keyspace.
type Backend struct {
	Store   Store
	Memory  *Memory // nil: every access takes the general path
	Backing Backing // nil unless a remote tier may come to have all keys
	// Forwarded says that commands on the region run on another member. Store is then a copy for
	// local reads and listings, and has a clock of its own.
	Forwarded bool
}
