// SPDX-License-Identifier: Apache-2.0

// Package keyspace presents the data as a Redis client sees it: numbered databases of keys, stored
// in regions. It does not parse commands or handle connections.
//
// A Keyspace maps database numbers and key prefixes to regions. Each client has a Session, and
// Redis commands are implemented with the session's methods:
//
//	Get, ReadText, Members, View, Field    read one key
//	Put, Update, UpdateInt, Patch, Edit    write one key
//	Scan, Keys, RandomKey                  list a database
//	Block                                  wait for a write
//
// A region is a named set of keys with a mode. In an ordered region (Mode=ordered) only the primary
// writes, through the storage engine in package db. In a cache region every host writes for itself.
// An exact region (Mode=exact) is an ordered region whose reads also run on the primary.
//
// # Reading order
//
//   - keyspace.go: the Keyspace, and how it opens databases and regions.
//   - vacant.go: databases that have never been written.
//   - session.go: the state of one client.
//   - read.go and write.go: reading and writing one key.
//   - command_lock.go: how a session takes and releases the command lock.
//   - transaction.go: MULTI/EXEC and scripts.
//   - transaction_shared.go: transactions and scripts that only read.
//
// # Access paths
//
// This package chooses among several ways to reach a key. All of them give the same results.
//
//   - The storage engine (fast_path.go, write.go). A write changes the entry in place under the lock
//     of its shard, and a read borrows the entry's value. A session needs a WritePermit to write to
//     an ordered region (write_permit.go).
//   - A cache.Command, also called the general path. It serves cache regions and unusual cases. A
//     write that depends on a read is conditional on the version that was read, and Update retries
//     if a client, another API or a peer wrote in between. A change of many members is computed
//     outside the command lock (edit_large.go).
//   - Tiers of a cache region (tiers.go). Keys that are not in memory are fetched from disks, remote tiers or peers
//     before the command starts. If a key has been evicted or changed since then, it is read from
//     the tiers again.
//   - A partial replica (partial.go), whose memory holds only some keys because it has a backing tier. A
//     command that needs a missing key has no effect. A replica relays the command to the primary.
//     The primary fetches and pins the keys, and runs the command again (fetch.go).
//   - A transaction (transaction.go). MULTI and scripts write to an ordered region in place, with
//     an undo list. Their writes to cache regions and to regions with a tier go to a private write
//     buffer, and take the paths above at commit.
//   - An Attempt (attempt.go). A replica runs a request that may write, and leaves it to the primary
//     only if it would change something.
//
// A request that needs both the primary and this host's own regions is sent with an Export of the
// keys it uses (export.go). The primary runs the request with a write buffer, in an OriginKeyspace
// built from the Export (origin_keyspace.go).
//
// # The command lock
//
// Every command that touches data holds the command lock: shared, or exclusively if the command is
// atomic over several keys. A read of several keys shares the lock, and is repeated under the exclusive
// lock if one of its keys has changed meanwhile. A session keeps the shared lock from one request to the
// next, until it calls Release or MayWait.
//
// Code must not wait while it holds the command lock. The exceptions are:
//
//   - A write to a strict region within EXEC or a script, which waits at most for the region's
//     lease.
//   - The repeated read from a tier that is described above.
//   - A Scan by type that reads a disk.
//   - A transaction that lists the keys of a backing tier, or needs a key from that tier and cannot
//     restart. It waits with a cmdlock.Hold.
//
// A session reads the clock when it takes the command lock (clock.go). No key expires or is evicted
// while a session holds the lock exclusively.
//
// If there are ordered regions, the command lock is the replicator's. The writes made under one
// exclusive lock then form a group, which other hosts apply atomically under their own command
// locks. A quick read of unrelated keys does not wait for a group (command_lock_bypass.go).
//
// # Borrowed memory
//
// An argument of type []byte may point into the request buffer, so this package copies it before
// retaining it. The same applies to arguments of a collection.Edit. The string or value of a
// Change, and the string passed to StoreText, are retained without a copy: create them with
// string(arg).
//
// A string or collection passed to a callback belongs to the region. The callback must not retain
// it, which builds with the race detector check (package borrow). The callback must not use the
// Session either.
package keyspace
