// SPDX-License-Identifier: Apache-2.0

// Package db is the storage engine of databases: sets of keys whose writes happen in a single
// order. It works directly on a store.Table, and never has to resolve conflicts between versions.
// Package replication and its neighbours choose the primary, the host that writes, and carry its
// log to the replicas.
//
// # Reading order
//
//   - db.go: the DB type, and the interfaces to the log and the files.
//   - write.go: how one key is locked and changed, and how the change reaches the log, the files and
//     the watchers.
//   - follow.go: how a replica applies the primary's log.
//   - tx.go: transactions.
//   - stage.go: how an import builds its keys aside, and switches to them.
//   - tier.go and loads.go: values from the backing tier, and from an application's data source.
//
// # One write path
//
// Every change of a key is made through a Write (write.go). Begin locks the key's shard, and a
// method of the Write changes the entry in place. Then publish encodes the change once,
// for both the log and the files, and notifies the watchers:
//
//	Redis command ──▶ SetText, Rewrite, Patch, Edit ─┐
//	cache.Command ──▶ Apply ─────────────────────────┼──▶ store ──▶ log, files, watchers
//	primary's log ──▶ Follow ────────────────────────┘
//
// The log contains no commands. It contains results: whole values, or effects, which are changes to
// part of a value (package changelog). Collections are plain, meaning that their members have no
// versions. A removal leaves no tombstone unless the database has a backing tier.
//
// # Transactions
//
// A transaction or script also writes in place. Its Tx (tx.go) records how to undo each write, and
// holds back publication until the commit. No reader sees part of a transaction. A reader either
// holds the command lock, as each step of an export does, or calls Tx.Touched after reading and, if
// necessary, reads again under the command lock.
//
// # Replicas
//
// Replicas are identical because they apply the same log. The primary therefore logs its evictions
// and idle timeouts, and a replica expires a key on its own only once the log's time has passed the
// key's TTL (expire.go). With a tier, each replica evicts independently, because eviction then
// loses no data. A local database has no log, and its owner decides on expiry and eviction.
//
// # Entries that did not come from the log
//
// An entry may be a value that a Go program has loaded on this host only (loads.go). After a change of
// the region's mode, it may also be a tombstone or a collection with member versions (restore.go,
// borrower.go). A write replaces or converts such entries.
//
// # Memory
//
// Begin and the methods of a Write do not retain their arguments. Apply retains the key and the
// value of its command. Callbacks run under the lock of the shard: they must be quick, must not use
// the database, and must not retain their arguments.
package db
