// SPDX-License-Identifier: Apache-2.0

// Package lease has the two protocols by which members promise each other something for a time:
// the leases and holds of strict regions (Leases), and the votes of Take (Voters).
//
// # Leases and holds
//
// Except for the answers, only nodes with a strict region send these frames. A
// node asks each peer for a lease of at most a minute, four times per lease length. The lease
// runs from the moment of the request by the clock of the holder; the granter counts it from
// the moment of the grant, and 2 % longer, so that each clock may be 1 % off. Clock readings
// of different nodes are never compared. A lease belongs to one link and ends with it.
//
// Leases have their own frames: waiting for the next heartbeat would use half of a 2 s lease.
//
// A lease is queued in the stream behind everything that a caller on the granter's side is
// waiting for: removals in a strict region, and holds. So to wait for a member means to wait
// until it has acknowledged the change or the hold, or until the last lease granted to it
// before that has expired. Any later lease proves that it has received them.
//
// Type Leases defines which nodes count as members, and until when.
//
// # Take
//
// To take an element out of a region exactly once, a node asks the members that hold the
// region for their votes: first the one with the smallest id, then all others at once. More
// than half of them, counting those without a link, must agree. The node then removes the
// element and waits until more than half have applied the removal. A member votes for one
// attempt per key until the time given in the take is over or the vote is given back.
// The proof is at memoryEngine.contend in package node.
package lease
