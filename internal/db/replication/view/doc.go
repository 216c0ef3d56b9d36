// SPDX-License-Identifier: Apache-2.0

// Package view has the rules by which hosts agree on a primary and on the current copies. A Machine has
// no clock, lock, socket or file: it is given the time and heartbeats, and returns what its host may do.
//
// # Views
//
// The voters of view n decide view n+1, in one ballot (package ballot). A write is answered when all
// current copies have it, and only a current copy becomes the primary. So no vote is taken on a write,
// and no clock is needed to keep one. Of the voters that could win a ballot, one campaigns (campaign.go).
//
// # Votes
//
// Votes are apart from copies: a host that is outdated, silent or rebooting keeps its vote, so any majority with a
// current copy can go on. Only hosts that stop give up votes, as many as leave a majority to those that stay
// (votes.go). A vote counts once it is on disk, so a host with a failing disk leaves the ballot to the others. The only
// voter stores the view that gives the votes back before it announces that view (shareVotes).
//
// Of two hosts, both decide together; or the primary alone, once the other has no lease; or the other alone, if the
// primary ended or resigned while that lease lasted. The vote of the second host ends with its copy.
//
// A primary drops a copy that others hear only while its own links with a majority are steady, and only if it can store
// its vote. Otherwise it resigns, and the others elect (handover.go). Beside two lasting hosts, an ephemeral one is not
// elected. If a takeover or a change of the list has left it with the role, it hands over to the first current lasting copy.
//
// On a Failover the primary ends its writes, waits until all current copies have them, and resigns. It names its
// successor, which the voters prefer among copies with equal logs.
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
// A host decides a view without the other voters in these cases, each of which can fork the history (takeover.go):
//
//   - The list has two hosts, beside any ephemeral ones, and this process has seen the other fall silent for
//     TakeoverAfter. A host that answers with a refusal is not silent.
//   - The missing hosts are ephemeral, and have ended or have been replaced. The only lasting host also gives up those
//     that have not turned up since it restarted.
//   - The operator says so.
//
// When two branches meet, the one with fewer writes gives way. Of two histories that were founded apart, the one with
// fewer hosts serves nothing until the operator decides (fork.go).
//
// # Restarts and copies of disks
//
// A view names processes. A restarted host keeps its vote, but its files may lack the last writes. It
// becomes the primary only if no current copy has more, or after Config.MaxRestartWait without the others. If its files
// are known to be behind, by its own note or by views that it has led and not stored, it waits for the others
// without a limit, and for an ephemeral copy until that counts as lost. A copy that turns up later with more writes still
// becomes the primary, unless a write has been made without them (restart.go). A restarted copy with bad links counts as
// missing, since the others could not fetch its data (bad_links.go).
//
// A process with another name or address may be a clone, and counts only if the original cannot (peers.go).
//
// Not recognised are an old disk, and a clone with the name and address of its original, for as long as they
// reach no host that knows better.
//
// # Rare cases
//
//   - A primary that was paused for over 2 s asks the others whether it still is the primary. If not, it drops the
//     writes that it had not answered.
//   - If most hosts are ephemeral and die together, the rest go on after TakeoverAfter, once replacements have come or
//     the DNS name of the invitation has dropped the dead addresses.
//   - The vote of a possible clone counts if all voters are there, or if its old address has left that DNS name.
//   - A host that cannot read its view.json waits for the others.
package view
