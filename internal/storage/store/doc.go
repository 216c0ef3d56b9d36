// SPDX-License-Identifier: Apache-2.0

// Package store is the memory of a database or a cache region: a sharded table with lifetimes, bounds and
// eviction, and the Budget that the tables of a node share. It has no socket, file or clock, and never decides between
// two versions of a key. Its owner says what a key holds, and learns through Hooks what expires or is evicted.
//
// A read (read.go, scan.go, keys.go) takes its own lock. A write locks its key, takes one of two paths, unlocks, and
// calls Evict:
//
//   - Peek copies the entry into a Record, and Store or Drop replaces it. The value of a record is immutable.
//   - A Cursor changes the entry in place. That reuses the memory of a value which no reader has kept.
//
// Before a write its owner tests the command against the limits (command.go), and after it notifies the Watchers
// (watch.go). Each watcher has an Interest, and no event is built that none wants.
//
// For an owner that merges, the table also keeps tombstones, under a bound of their own, and three notes
// with each record (Shared, Hidden, ShortensLife). An owner that sets none of them pays nothing for them.
//
// # Memory
//
// Each shard keeps the weight of its entries (weight.go), and adds it to the Budget (budget.go). That
// chooses victims among all tables (victims.go). At a table's own bounds volatile.go puts the elements
// with a lifetime first. The Budget also bounds the work of large commands (work.go), and keeps the allocations of
// evicted entries, which new ones take (spares.go).
//
// The victim is the least recently used of a sample, and a key that was read counts as a minute younger
// than one that was only written. Keys read in the last 30 s go only if their kind holds more than a
// sixteenth (caches) or half (sessions) of the space and little else. The smallest regions are spared
// while together they hold up to an eighth of the space, until the larger ones have only a few keys in
// use left. A service gives data up to half less while the heap is fragmented, as when large values
// replace small ones.
//
// # Lock order
//
//  1. The freeze, and then Budget.mu, Table.evicting, Image.copying, or timeIndex.use.
//  2. A shard: its gate, then its mu (spin.go). Only the holder of evicting locks two shards.
//  3. timeIndex.mu, Image.mu, Attributes.mu, Watcher.mu, spares.mu, and whatever the hooks lock.
//
// A checking build tests each write, and each shard after a sweep (invariants.go).
package store
