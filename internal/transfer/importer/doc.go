// SPDX-License-Identifier: Apache-2.0

// Package importer copies keys into a Lateral service (the target) from an RDB file, an append-only
// file, or a running Redis or Valkey server (the source). It connects to servers as a client, so
// every write takes the normal path for its region's mode.
//
//	source ──PSYNC──▶ snapshot (a temporary file) ──check──▶ upload ────────────▶ target
//	        └───────▶ spool (a temporary file) ──▶ units ──▶ streamApplier ─────▶
//	        ◀───────────────── DUMP of stale keys ────────── repair ────────────▶
//
// The importer checks a snapshot for damage and unsupported types, and then uploads it. The service
// loads it completely or not at all (package restore). Meanwhile the source's new writes are
// spooled to a file, because the source disconnects a replica that does not read. A live import
// then applies these writes to the target, locks the source, and applies the last ones.
//
// To read the package, start with:
//
//   - importer.go: the entry points and their configuration
//   - load.go: how a snapshot is checked and loaded
//   - existing.go: what a load does to the keys that the target already has
//   - renumber.go: how a database is loaded under another number
//   - stream.go: how the replication stream is received and parsed
//   - follow.go: how the target catches up
//   - apply.go: how a batch of writes is applied
//   - move.go and switch.go: the two commands of a move
//   - lock.go: which servers are locked, and how the lock is confirmed
//
// # Stale keys
//
// A Redis replica never expires keys, and waits for its primary's DEL instead. The target does
// expire keys. It may therefore have dropped a key that a delayed command refers to, such as the
// EXPIRE that renews a session. To detect this, the importer tracks all expiry times
// (deadlines.go). A key becomes stale if a command reaches it after its expiry time, if the target
// rejects a command on it, or if a command uses it together with a stale key.
//
// Stale keys are repaired by copying them again (repair.go). They are read from the source in one
// transaction together with its replication offset, and stored when the stream has been applied up
// to exactly that offset. So no command is applied twice or left out. If the repair fails too, the
// import fails.
//
// # Clients during a live import
//
// During a move, the hosts pass their clients through to the source, so only Switch writes to the target. With
// --merge or --map-db, the target is in use, and keeps serving its clients. MergeServer then spares the keys that
// they write (spare.go), and a FLUSHDB or FLUSHALL on the source fails it.
//
// An import follows its source only until it has caught up, so it does not reconnect. A broken connection, a restart
// or a failover fails the import, and leaves the source in charge.
//
// # Other modes and tiers
//
//   - Streams with consumer groups are rejected for a replicated cache region. So are keys from two
//     databases that would collide in one region. A full disk tier is noticed only during the load.
//   - The rollback of a failed load restores Java values as strings, and cannot undo a merge into a
//     region with a remote tier.
//   - An unfinished load is remembered only by a database that has no tier and has capacity for one
//     more key. Any other region starts serving the partial data 15 s after it has lost the
//     importing host.
//   - A key that has to be fetched with DUMP is held completely in the importer's memory.
package importer
