// SPDX-License-Identifier: Apache-2.0

// Package lease implements two mesh protocols that rely on time-limited promises: the leases and
// holds of strict regions (Leases), and the votes of Take (Voters).
//
// # Leases and holds
//
// A lease allows a node to serve a strict region from memory. A hold keeps a key out of every
// member's memory while its data source is updated. Only nodes with a strict region send requests;
// all nodes answer them.
//
// A node asks each peer for a lease of at most a minute, four times per lease length. The holder
// counts the lease from the moment of its request. The granter counts it from the moment of the
// grant, and 2 % longer, so that each clock may be off by 1 %. Clock readings of different nodes
// are never compared. A lease belongs to one link, and ends when the link closes.
//
// Leases use their own frames, because waiting for the next heartbeat would use up half of a 2 s
// lease.
//
// A grant is queued on the link behind every removal and hold that a caller on the granting node is
// waiting for. Any later lease therefore proves that the member has received them. To wait for a
// member, a caller waits until the member acknowledges the removal or hold, or until the last lease
// granted to it beforehand expires.
//
// See Leases for which nodes count as members, and for how long.
//
// # Take
//
// To take an element out of a region exactly once, a node requests votes from the members that hold
// the region: first from the member with the smallest ID, then from all others in parallel. A
// majority of all members, including disconnected ones, must agree. The node then removes the
// element and waits until a majority has applied the removal. A member votes for only one attempt
// per key, until the vote expires or is released. The proof of correctness is at
// Region.takeByMajority in package cached.
package lease
