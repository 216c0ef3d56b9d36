// SPDX-License-Identifier: Apache-2.0

// Package importer copies the keys of an RDB file, or of a running Redis or Valkey, into a service. It is a
// client of both, so every write takes the path of its region's mode.
//
//	source ──PSYNC──▶ snapshot (a temporary file) ──check──▶ upload ───────▶ target
//	        └───────▶ backlog (a temporary file) ──▶ units ──▶ follower ───▶
//	        ◀───────────────── DUMP of stale keys ──────────── repair ─────▶
//
// A snapshot is checked for damage and unsupported types, and then sent to the service, which loads it whole or
// not at all (package restore). The backlog takes the source's writes meanwhile, since the source drops a
// replica that does not read.
//
// # Stale keys
//
// A replica of Redis never expires a key; it waits for its primary's DEL. The target does expire keys, and
// so may have lost one to which a late command refers, such as the EXPIRE that renews a session. Therefore
// the follower knows all deadlines (deadlines.go). A key becomes stale if a command reaches it after its
// deadline, if the target refuses a command on it, or if it shares a command with a stale key.
//
// Stale keys are read from the source in one transaction with its replication offset, and stored when the
// follower has reached exactly that offset (repair.go). So no command is applied twice, or left out. If that
// fails too, the import ends with an error.
//
// # After catching up
//
// From then on applications may write to the target, so nothing clears it: FLUSHDB and FLUSHALL end the import,
// as they do from the start with --merge. What the source removes by expiry or eviction stays if an application
// has renewed it (removals.go), which shows in the key's version (versions.go). A client's deletion cannot be
// told from these within a second of the key's deadline, or while the source evicts.
//
// # A broken connection
//
// The source continues from its own backlog. If it has overrun that, everything is copied again, provided that
// the target may still be cleared. If it has another history, as after a restart, the import ends: an empty
// source must not clear the target.
//
// # Other modes and tiers
//
//   - Consumer groups for a replicated region are refused, as are keys of two databases that one region would mix
//     up. A full disk tier is noticed only during the load.
//   - A failed load puts Java values back as strings, and does not undo a merge into a region with a remote tier.
//   - Only an ordered region without a tier, and with room for one more key, remembers an unfinished load. Any
//     other serves its part 15 s after it has lost the importing host.
//   - A key that has to be fetched by DUMP takes its size in the memory of the command.
package importer
