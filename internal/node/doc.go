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
//	internal/region what the command does to memory, and where it is sent
//	acks.go         how long a write waits
//	reads.go        what a miss asks, and when memory may not be read (outage.go, strict.go)
//
// The ordered engine (ordered.go) is a memory engine that runs its writes on the primary, which package
// order chooses. ordered_partitions.go records the keys that both sides of a partition have written.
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
package node
