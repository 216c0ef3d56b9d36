// SPDX-License-Identifier: Apache-2.0

// Package keyspace is a Redis client's view of the data: numbered databases of keys, behind which
// stand regions. It knows no command and no connection.
//
// A Keyspace maps databases and key prefixes to regions. Each client has a Session of it, and
// commands are made of its methods:
//
//	Get, ReadText, Members, View, Field    read one key
//	Put, Update, Count, Patch, Edit, …     write one key
//	Scan, Keys, RandomKey                  list a database
//	Block                                  wait for a write
//
// # The paths of an access
//
// Only this package chooses among them, and they give the same results:
//
//   - The engine of a database (memory.go, write.go). A write changes the entry under the lock of its shard, and a
//     read borrows it. A session writes to an ordered database only while it has the Turn (turn.go).
//   - A cache.Command, for a cache region and for what is unusual. One that depends on a read is conditional on the
//     version that was read, and Update repeats it if a client, another API or a peer wrote in between.
//     A change of many members is computed outside the gate (large.go).
//   - A tier (tiers.go). What memory lacks is fetched from disks, remote tiers or peers before the
//     command starts. A key that has left memory or changed since is read from the tiers again.
//   - A partial copy (partial.go), as beside a backing tier. A command that misses memory has no effect. It is relayed, or
//     on the primary repeated when its keys have been read and pinned (fetch.go).
//   - A transaction (transaction.go). MULTI and scripts write to a database in place, with an undo list. What they write
//     to a cache region or beside a tier goes to a private view, the draft, and takes the paths above at their commit.
//   - A Tx (tx.go). A command that was forwarded to the leader of an exact region runs in a
//     Tx, as cache.Commands. One that was forwarded to the primary takes the paths above.
//
// A request that needs both the primary and this member's own regions travels with an Export (export.go). The
// primary runs it in a draft over a Guest (guest.go).
//
// # The gate
//
// Every command that touches data holds the gate: shared, or exclusively if it is atomic over several
// keys. Nothing waits under the gate, except a write to a strict region within EXEC or a script, for
// its lease at most, that second read of a tier, and a Scan by type that reads a disk. A transaction waits for a backing
// tier only if it lists the keys or cannot start again, and then with a cmdlock.Hold. A session keeps
// the shared gate from one request to the next, until it calls Release or MayWait.
//
// A session reads the clock when it takes the gate (clock.go), and nothing expires or is evicted while
// it holds that exclusively.
//
// With ordered regions the gate is that of package replication. What is written under one exclusive hold is
// then a group, which other members apply at once under their own gates. A quick read of other keys does not wait for
// that (bypass.go).
//
// # Borrowed memory
//
// An argument of the type []byte may be a view of the request, and is copied if it is kept; so is
// what is passed to a collection.Edit. The string or value of a Change, and that of StoreText, is
// kept as it is: make it with string(arg).
//
// A string or collection passed to a callback belongs to the region. The callback must not keep it,
// which the race detector's build checks (package borrow), and must not use the Session.
package keyspace
