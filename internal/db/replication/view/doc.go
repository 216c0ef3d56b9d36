// SPDX-License-Identifier: Apache-2.0

// Package view implements the protocol by which hosts agree on the primary and the in-sync
// replicas.
//
// A [Machine] is a deterministic state machine without a clock, lock, socket or file. Its caller
// passes it the time, the host's state and the received heartbeats, and it returns what the host
// may do. docs/contributing/safety.md lists the safety rules, and describes how they are tested.
//
// # Terms
//
//   - A [View] is one version of the cluster configuration: the hosts, the primary, and which hosts
//     are in sync (Host.Current) and vote. The primary counts as an in-sync host.
//   - An [Epoch] is a sequence of views with the same primary process.
//   - A host keeps its ID as long as it keeps its files. Each run of a host is a new process, and a
//     view lists one process per host.
//   - A permanent host stays in the host list while it is down. An ephemeral host leaves the list
//     when it stops. A witness votes but holds no data.
//   - A branch is a sequence of views that descend from each other. A takeover starts a second
//     branch if the missing hosts are still serving.
//
// # Reading order
//
//   - view.go: the View type.
//   - machine.go: the inputs and outputs, and Machine.Step.
//   - peers.go: heartbeats, and what a host concludes from them.
//   - primary.go: how the primary grants leases and changes the view.
//   - elect.go: how the hosts choose a new primary.
//
// # Views
//
// The voters of view n decide view n+1 in a single ballot (ballot.go). A write is acknowledged
// when all in-sync hosts have it, and only an in-sync host becomes the primary. So writes need no
// vote, and their safety does not depend on clocks. Among the voters that could win a ballot, only
// one campaigns (elect.go).
//
// # Votes
//
// Voting is independent of being in sync. A host that is outdated, unresponsive or rebooting keeps
// its vote, so any majority that includes an in-sync host can keep serving. Only hosts that shut
// down give up their votes, and only as many as is needed for the remaining hosts to keep a
// majority (votes.go).
//
// A vote counts once it is on disk, so a host with a failing disk leaves the ballot to the others.
// A sole voter that gives votes back to other hosts stores that view before it announces it
// (Machine.shareVotes).
//
// With two voters, a view is decided in one of three ways:
//
//   - Both decide together.
//   - The primary decides alone, once the replica's lease has expired.
//   - The replica decides alone, if the primary exited or resigned while the replica's lease was
//     valid.
//
// The replica of such a pair loses its vote when it is no longer in sync. If the pair has an arbiter,
// such as the SQL witness, the arbiter decides which host continues alone (arbitration.go).
//
// A primary drops a replica that other hosts can still reach only if its own links to a majority
// are steady, and only if it can store its vote. Otherwise it resigns, and the other hosts hold an
// election (handover.go). If its links turn out to be bad only after it has dropped the replica, it
// resigns once that replica has its whole log.
//
// If there are two permanent hosts, an ephemeral host is elected only if it has writes that their
// files lack. It then accepts no new writes, and hands over to the first permanent host that is in
// sync. It also hands over if it has become the primary through a takeover or a change of the host
// list.
//
// On a [Failover] request, the primary stops accepting writes, waits until all in-sync replicas
// have its log, and resigns. It announces its successor, which the voters prefer among hosts with
// equal logs.
//
// # Leases
//
// Reads are local, and require a lease. A voter that receives a heartbeat from the primary promises
// not to elect another primary for Config.DownAfter (down_after.go). The primary's lease lasts as long as it has
// promises from a majority, and a replica's lease ends no later than the primary's.
//
// A lease counts from when its holder sent the request, and a promise from when the request
// arrived. So a promise always outlasts the lease that relies on it, and the clocks only need to
// run at about the same rate. For example, with a lease of 0.5 s, a heartbeat that is sent at 10.0 s
// and arrives at 10.1 s gives a lease until 10.5 s, and a promise until at least 10.6 s.
//
// No view that excludes a host is proposed while that host may have a lease. A view is therefore
// safe no matter when a host learns of it.
//
// While stalled disks block an election, the in-sync hosts get their leases from the voters with those
// disks (stalled_election.go).
//
// # Takeover
//
// No host replaces a primary because time has passed: it cannot tell a dead primary from a partition.
// Apart from the two-voter rules above, a host decides a view without the other voters in two cases
// (takeover.go):
//
//   - The missing hosts are ephemeral, and there is evidence that their processes are gone. A witness passes
//     its evidence on, because new hosts have never seen those processes.
//   - The operator requests it. That view also removes the missing hosts. If no host is missing, the
//     request first waits a few seconds for an election, and lapses if that succeeds.
//
// A removed host never displaces the cluster. If the cluster has all its writes, it rejoins under a new
// ID. Otherwise it keeps its data, and serves nothing until the operator decides. If two
// clusters were created independently, the one with fewer hosts stops serving in the same way.
//
// # Restarts and cloned disks
//
// A restarted host keeps its vote, but its files may lack the last writes. It becomes the primary
// only if no in-sync host has more data, or after it has waited Config.MaxRestartWait for the
// others.
//
// A host may know that its files are behind, either from Record.Behind or because it led views that
// it has not stored. It then waits for the permanent hosts indefinitely, and for an ephemeral
// in-sync host until that host counts as lost.
//
// A host whose files are damaged never becomes the primary by itself.
//
// A host that appears later with more writes still becomes the primary, unless a new write has been
// made without them (restart.go). A restarted host with bad links counts as missing, because the
// others could not fetch its data.
//
// A process with a different name or address may be a clone. Its vote counts only if the original's
// vote cannot (peers.go). An outdated disk, and a clone with the name and address of its original,
// go undetected until they reach a host that knows better.
//
// # Rare cases
//
//   - A primary that was paused for over 2 s asks the others whether it is still the primary. If
//     not, it discards the writes that it had not acknowledged.
//   - If most hosts are ephemeral and die together, the rest resume once new processes have the names
//     and addresses of the dead, or after an operator's takeover.
//   - The vote of a possible clone counts if all voters are present, or if the DNS name in the
//     invitation no longer lists its old address.
//   - A host that cannot read its view.json waits for the others.
package view
