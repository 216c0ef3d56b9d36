// SPDX-License-Identifier: Apache-2.0

// Package node puts a member of the cluster together: endpoints, regions, disks and remote
// tiers, and every goroutine that lives as long as the node. Package lateral is what
// programs see of it.
//
// A Region (region.go) holds one engine (engine.go), which regions.go chooses by the region's mode.
//
// The memory engine serves local, invalidated and replicated regions. memory_open.go makes it from
// its settings, and auxiliaries.go decides what it writes to and asks. A command takes this path:
//
//	memory.go       do: what waits for the load (loading.go), what is refused, what memory answers
//	package region  what the command does to memory, and where it is sent
//	acks.go         how long a write waits
//	reads.go        what a miss asks, and when memory may not be read (outage.go, strict.go)
//
// A database (database.go) is the engine of package db, with a region.Mirror on its table for tiers and for peers that
// merge. The ordered engine (ordered.go) runs its writes on the primary, which package order chooses.
//
// The exact engine (exact.go) passes each command to package exact. exact_group.go runs its Raft
// group, and exact_change.go and exact_move.go change a region to or from that mode.
//
// persist.go keeps the memory engines with Persist in the state directory, and persist_load.go restores them.
//
// limit.go divides the memory limit, and refuses writes for this node or a smaller peer.
//
// A member becomes known in:
//
//	endpoint.go     the sockets, discovery and mesh of one auxiliary of the ccf
//	directory.go    members, from discovery to the mesh
//	auth.go         which nodes may join
//	java.go         nodes of Apache JCS
//
// # Conditions of the guarantees
//
// In a strict region no node caches a key while Update runs, and an Update that could not lock the key
// has not called its function. A stopping node waits one second for running updates, and then counts as
// crashed. A node with Receive=false serves nothing from memory. Strictness does not cover:
//
//   - Put, calls that ask for no acknowledgement, and the time between a change of the source and the
//     return of Remove;
//   - a change that the source commits after the calling process has died;
//   - nodes that started apart, never met and do not list each other, Java nodes, and members without
//     Strict;
//   - two live processes with the same host name, service, endpoint and port;
//   - monotonic clocks that drift by more than 1 % or stop, as in a suspended machine (SIGSTOP is
//     covered).
//
// While a member has never had a link with this node, its invalidated regions answer no gets of peers.
//
// Take waits at most 10 s. It assumes that the limit of tombstones is not exceeded, and that the caller's
// machine is not suspended during the call. A caller that gets nothing may have lost to one that then
// failed.
//
// # Nodes without ordered regions
//
//   - Such a node has settings of its own, and links only within MaxClockSkew. If it agrees with the primary's
//     machine, the shared clock moves to that time: forward at once, and back by 1 %.
//   - With Acks=linked, a node that has stood still for over 250 ms first asks its peers. Of two that leave each
//     other out, one goes on.
//   - In a backup, a transaction of another node may be found in part. If two nodes gave stream entries one ID, the
//     second gets the next.
package node
