// SPDX-License-Identifier: Apache-2.0

// Package store holds the keys of a database or cache region in memory. A Table is a sharded hash
// table with TTLs, size bounds and eviction. A Budget enforces one memory limit across all tables
// of a node.
//
// The package uses no sockets or files, and gets the time from its callers or from the function
// passed to NewBudget. It never decides which of two versions of a key wins. The table's owner (a
// database or a region) decides what a key holds, and learns through Hooks when a key expires or is
// evicted.
//
// Read methods take their own lock. A writer locks the key's shard, changes the key, unlocks the
// shard, and then calls Table.Evict. There are two ways to change a key:
//
//   - Table.Peek copies the entry into a Record, whose value is immutable. Table.Store or
//     Table.Drop then replaces the entry.
//   - A Cursor changes the entry in place, and reuses the memory of the value if no reader has kept
//     a reference to it.
//
// Before a write, the owner validates the command with Check. After the write, the owner notifies
// the Watchers. Each watcher declares an Interest, so that events that no watcher wants are never
// built.
//
// For owners that merge concurrent writes, the table also keeps tombstones, which have a separate
// bound, and three extra fields per record (Shared, Hidden and ShortensLife). These cost nothing if
// the owner does not set them.
//
// # Reading order
//
//   - table.go: the Table, and how a write updates its counters.
//   - shard.go and shard_index.go: the slots that hold the entries, and the hash index.
//   - entry.go and entry_layout.go: how a key and its value are laid out in memory.
//   - roots.go: how values are kept alive. Read its rules before you change an entry's memory.
//   - read.go and cursor.go: reads, and writes in place.
//   - read_set.go: how a reader checks that it has seen several keys at one point in time.
//   - budget.go, evict_early.go and evict_victims.go: the memory limit, and how keys are chosen for eviction.
//
// # Memory
//
// An entry's weight is an estimate of the heap that the entry uses (weight.go). Each shard sums the
// weights of its entries and reports the sum to the Budget, which chooses victims among all tables.
// When a table reaches its own bounds, it evicts elements with a TTL first (evict_volatile.go). The
// Budget also limits the working memory of large commands (budget_work.go), and keeps the allocations of
// evicted entries for reuse by new entries (spares.go).
//
// By default the Budget evicts the least recently used keys of a random sample, with these
// adjustments:
//
//   - A key that has been read counts as one minute more recent than a key that was only written.
//   - Keys read in the last 30 s are evicted only if the sample has nothing colder, and their class
//     of tables uses more than a sixteenth (caches) or half (sessions) of the limit.
//   - The smallest regions, up to an eighth of the limit together, are left alone as long as the
//     larger regions offer victims.
//
// A service lowers the limit for data by up to half while the heap is fragmented, for example after
// large values have replaced small ones.
//
// # Pauses
//
// Work that grows with the number of keys holds a shard's lock for a few hundred entries at a time
// (walkSlots). That includes resizing the index (shard_resize.go), compaction (shard_compact.go),
// defragmentation, and the passes over all keys (shard_pass.go). Table.EachShard is the exception.
//
// # Lock order
//
//  1. The freeze, and then Budget.mu, Table.evicting, Snapshot.copying, or timeIndex.use.
//  2. A shard's entryLock, then its mu (shard_lock.go). Only the holder of Table.evicting may lock two
//     shards.
//  3. timeIndex.mu, Snapshot.mu, Attributes.mu, Watcher.mu, spares.mu, rootStripe.mu, and any
//     locks that the hooks take.
//
// useReports.mu, keySample.mu and shard.passesMu are also taken after a shard's lock.
//
// Builds with invariant checks enabled verify each write, and each shard after a sweep
// (invariants.go).
package store
