// SPDX-License-Identifier: Apache-2.0

// Package node puts a member of the cluster together: endpoints, regions, disks and remote
// tiers, and every goroutine that lives as long as the node. Package lateral is what
// programs see of it.
//
// It chooses and connects the parts, and is the only package that knows both databases and cache regions. A rule
// about keys, hosts or tiers belongs to the part that it concerns.
//
//	node.go, startup.go  the order in which the parts open, run and end
//	endpoint.go          discovery, mesh and protocols of one auxiliary of the ccf
//	order.go             the order of the databases, and what it is told of the host
//	persist.go           which regions are kept in the state directory
//	regions.go           the table of regions, and the choice of an engine (engine.go) for each
//
// The memory engine serves all modes but exact. memory_open.go makes it from its settings, and memory.go passes each
// command to package cached or, for a database, to package db (database.go). The ordered engine (ordered.go) first sends
// a write to the primary. mirror.go lets a database use the disks and the peers of a cache region. The exact engine is
// in package groups.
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
