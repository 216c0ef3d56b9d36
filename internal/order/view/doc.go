// SPDX-License-Identifier: Apache-2.0

// Package view has the rules by which hosts agree on a primary and on the current copies. A Machine has
// no clock, lock, socket or file: it is given the time and heartbeats, and returns what its host may do.
//
// # Views
//
// The voters of view n decide view n+1, in one ballot (package ballot). A write is answered when all
// current copies have it, and only a current copy becomes the primary. So no vote is taken on a write,
// and no clock is needed to keep one.
//
// Each view gives votes to the hosts that are there. Of three or more voters a majority decides. Of two,
// both decide together; or the primary alone, once the other has no lease; or the other alone, if the
// primary ended or resigned while that lease lasted. A host that cannot store its vote takes part only
// beside a majority of others.
//
// # Leases
//
// Reads are local, and need a lease. A voter that receives a heartbeat of the primary promises to elect no
// other for Config.Lease. The primary's lease is that of a majority, and a follower's ends no later. A
// lease counts from when its holder asked, and a promise from when the request arrived, so the clocks
// need only run at about the same rate. No view that excludes a host is proposed while it may have a
// lease, so a view is safe whenever it is learned.
//
// # Takeover
//
// A host decides a view without the other voters in these cases, each of which can fork the history:
//
//   - The list has two hosts, beside any ephemeral ones, and the other has been silent for TakeoverAfter.
//   - The missing hosts are ephemeral, and have ended, or have not turned up since this one restarted.
//   - The operator says so.
//
// When two branches meet, the one with fewer writes gives way (fork.go).
//
// # Restarts and copies of disks
//
// A view names processes. A restarted host keeps its vote, but its files may lack the last writes. It
// becomes the primary only if no current copy has more, or after Config.Patience without the others. One
// with another name or address may be a clone, and counts only if the original cannot (peers.go).
//
// Not recognised are an old disk, and a clone with the name and address of its original, for as long as they
// reach no host that knows better. A disk is also old after a crash if it has hung during a vote, or has
// refused one that the others then failed to store too.
package view
