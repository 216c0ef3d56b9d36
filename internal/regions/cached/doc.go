// SPDX-License-Identifier: Apache-2.0

// Package cached adds to the memory of a cache region what has to wait: peers, disks and remote caches.
//
//	reads.go    what a miss asks, and what is kept of the answer
//	outage.go   when memory may not be read, because a link is down
//	strict.go   the leases of a strict region
//	take.go     the removal that only one caller wins
//	disks.go    the disk tiers, and when their contents are believed
//	remotes.go  the remote caches
//	absence.go  what is dropped after a time without the peers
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
package cached
