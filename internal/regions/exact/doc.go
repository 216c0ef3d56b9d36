// SPDX-License-Identifier: Apache-2.0

// Package exact holds a region with Mode=exact: the state that a group of package consensus
// replicates. The leader executes commands in a Tx, which records their effects; every member,
// the leader too, changes its copy only by applying committed effects. Nothing is evicted, and
// elements and the fields of hashes (extensions.go) expire by effects as well.
//
// A command takes this path:
//
//	region.go   Region.Do encodes it (codec.go), and the group sends it to the leader
//	machine.go  the leader begins a batch, which first expires what is due, and executes it
//	tx.go       the Tx changes a draft of the state (draft.go), and records the effects
//	state.go    once a majority has the batch, every member applies its effects
//
// Region.Call takes the same path with a request that this package does not read. The leader
// passes it to a Handler, which is how Redis commands and scripts run here.
//
// A member that joins or falls behind receives the state in pieces (snapshot.go). A region that had
// another mode gets its first contents by an import (import.go).
//
// Region.mu guards the committed state. Config.Notify is called under it, and a Tx takes it for
// each lookup in that state.
//
// # Room
//
// Commands that shrink or move data, and scripts that begin with one, may exceed the region's limit by an eighth plus
// 16 MiB, so that a full queue can be drained. A stream with consumer groups stops growing at 60 MiB, which leaves room
// for pending entries.
package exact
