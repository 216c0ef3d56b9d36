// SPDX-License-Identifier: Apache-2.0

// Package db is the engine of databases: keys whose writes have one order. It works directly on a store.Table, and
// decides between no versions. The packages below it choose the host that writes, and carry its log.
//
// # One write path
//
// Every change of a key is a Write (write.go). Begin locks the key's shard, a method changes the entry in place, and
// publish (change.go) encodes that once, for the log and the files, and tells the watchers:
//
//	Redis command ──▶ SetText, Rewrite, Patch, Edit ─┐
//	cache.Command ──▶ Apply ─────────────────────────┼──▶ store ──▶ log, files, watchers, Reader
//	primary's log ──▶ Follow ────────────────────────┘
//
// The log has results and effects (package changelog), and no commands. Collections are plain, and a removal leaves no
// tombstone unless the database has a tier.
//
// # Transactions
//
// A transaction or script writes in place too. Its Tx (tx.go) keeps how to undo each write, and holds back what would be
// published. No reader sees a part: each either holds the gate, as do the steps of an export, or asks Tx.Touched after
// its read and then reads again under the gate.
//
// # Copies
//
// Copies are equal because they apply one log. So the primary logs what it evicts or finds idle, and a follower removes
// by itself only what the time of the log has ended (expire.go). With a tier each copy evicts for itself, since that
// loses nothing. A local database has no log, and its owner decides on expiry and eviction.
//
// # Readers
//
// Tiers, and peers that merge, are no concern of this package. A Reader learns of the changes for them, and may write to
// the same table what bypasses the log. So an entry may be a tombstone, a collection with versions, or a value that
// only this host has. A write replaces or converts each of these.
//
// # Memory
//
// Begin and the methods of a Write keep none of their arguments. Apply keeps the key and the value of its command. A
// callback runs under the lock of the shard: it must be quick, must not use the database, and must not keep what it is lent.
package db
