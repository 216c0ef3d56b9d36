// SPDX-License-Identifier: Apache-2.0

// Package exact implements a region with Mode=exact, whose contents are replicated by a Raft group
// (package consensus). The leader executes commands in a Tx, which records their results as
// effects: puts and removals in the format of package changelog. Every member, including the
// leader, changes its state only by applying committed effects. Nothing is evicted. The expiry of
// keys and of hash fields (field_expiry.go) is replicated as effects too.
//
// A command takes this path, which is also a good reading order:
//
//   - region.go: Region.Do encodes the command, and the Raft group sends it to the leader.
//   - machine.go: the leader begins a batch, removes expired keys, and executes the command.
//   - tx.go: the Tx changes a write buffer (write_buffer.go), and records the effects.
//   - state.go: once a majority has the batch, every member applies its effects.
//
// Region.Call takes the same path with a request that is opaque to this package. The leader passes
// the request to a Handler, which is how Redis commands and scripts run in an exact region.
//
// A member that joins or falls behind receives a snapshot in pieces (snapshot.go). A region that is
// converted from another mode gets its initial contents by an import (import.go).
//
// Region.mu guards the committed state. Config.Notify is called with it held, and a Tx takes it for
// each lookup in the committed state.
//
// # Capacity
//
// Commands that shrink or move data, and scripts that begin with such a command, may exceed the
// region's limit by an eighth plus 16 MiB, so that a full queue can be drained. A stream with
// consumer groups stops growing at 60 MiB, which leaves space for pending entries.
package exact
