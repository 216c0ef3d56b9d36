// SPDX-License-Identifier: Apache-2.0

// Package importer copies the keys of an RDB file, or of a running Redis or Valkey, into a service. It is a
// client of both, so every write takes the path of its region's mode.
//
//	source ──PSYNC──▶ snapshot (a temporary file) ──check──▶ load ─────────▶ target
//	        └───────▶ backlog (a temporary file) ──▶ units ──▶ follower ───▶
//	        ◀───────────────── DUMP of stale keys ──────────── repair ─────▶
//
// A snapshot is read twice. The first pass finds damage, unsupported types and lack of room, so that nothing
// is changed in these cases. The backlog takes the source's writes meanwhile, since the source drops a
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
// # A broken connection
//
// The source continues from its own backlog. If it has overrun that, it is evidently still in use, and
// everything is copied again. If it has another history, as after a restart, the import ends: applications
// may have moved to the target, and an empty source must not clear that.
// With --merge nothing may be cleared, so an overrun, FLUSHDB and FLUSHALL end the import too.
package importer
