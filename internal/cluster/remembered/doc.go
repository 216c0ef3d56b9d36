// SPDX-License-Identifier: Apache-2.0

// Package remembered keeps a cluster together that was formed by multicast, even if multicast stops
// working. An endpoint remembers the peers that it has been linked with, and dials them when discovery
// does not bring them back. It also notices when a linked peer's announcements stop.
//
//   - book.go: the remembered peers and their states. It has no clock and no I/O.
//   - keeper.go: the Keeper, which follows an endpoint's links and maintains the book.
//   - dial.go: how a remembered address is dialled.
//   - move.go: why a host that has moved to another network does not dial its former peers.
//   - java.go: the same for Java nodes.
//   - multicast.go: the detection of lost multicast.
//   - file.go: the file in the state directory.
//
// # States
//
//	linked   there is a link, or there was one when this node stopped
//	lost     the link closed without a goodbye
//	left     the peer's process has exited
//
// A peer without a link is dialled in every state. A peer that has left is no failure, and is forgotten
// after a week. The other peers may be running behind a partition, so they can count as missing. The mesh
// tracks that for the Lateral peers of the current process (mesh.OutageTracker). The book does it for
// Java nodes, and for the peers of an earlier process.
//
// # Keeping clusters apart
//
// Only peers in the endpoint's own discovery group are remembered. The file is ignored if the cluster's
// name or the group has changed, or if it was written on another machine. The dialled node must still
// have a remembered name, and the same cluster and group. The setting Interface of neither node may
// exclude the network between them. This host must still be in the subnet in which it was linked with the
// peer, and the peer's multicast must have arrived at some time.
//
// # Predecessors
//
// The file also holds the endpoint's own member IDs. The next process lists them in its hello, so that its
// peers stop waiting for a crashed process even if the host has another name or address by then.
package remembered
