// SPDX-License-Identifier: Apache-2.0

// Package sim runs whole clusters of real nodes through seeded faults and
// judges what they did: the same root package, regions, log, mesh and
// discovery that ship, over an in-memory network, in virtual time.
//
// A Plan is what happens when: nodes that start, crash, come back as another
// incarnation or leave, ways between hosts that drop silently in one direction
// or in both, connections that break with bytes in flight, clocks that are off
// or jump, processes that read slowly, ways that are narrow or drop large packets,
// an address that hosts have in turn or at once, nodes in containers behind the
// address of their host, disks that come back, rolling restarts, and in between the
// puts, removals, loads and updates of an application, what session libraries do at
// the Redis front, and clients that keep sending. Make draws one from a seed; a story
// (testdata/*.story) is one written by hand, in the same words. Run carries it
// out in a testing/synctest bubble and returns what was done and seen.
//
// # What is judged
//
// Of replicated regions, after everything is healed and a bounded time of
// quiet:
//
//   - Convergence: all live nodes have equal digests and equal contents, and
//     one connection joins every two of them that can reach each other. Every node
//     is ready and serves, with no help.
//   - No loss, no resurrection: what is held under a key is the newest of the
//     writes that had to survive, or something newer. These are the writes of
//     nodes that live, those that a live node was seen to hold, those that
//     K peers had acknowledged, if no more than K nodes ended since, and all
//     writes after which nodes only stopped, without an error and not as the last.
//   - At any time: a node never goes back. A value that a removal known to a
//     node covered does not reappear there, nor an older value in place of a
//     newer one.
//   - Lifetimes: an element ends when the last lifetime that was set for it is
//     over, and not before. Fields of a hash are judged one by one.
//   - Sets, sorted sets, lists and large hashes: no loss and no resurrection of any member.
//   - Locks (SET NX PX and a script that compares and deletes): a node gives a lock
//     to one client at a time, a release takes no lock away that its node knows to be
//     another client's, and nothing finds a lock after its lifetime.
//   - Disks: a node that was the last of its cluster has again what it held, as soon as
//     it is back. What was removed or replaced comes back from no disk.
//
// Of invalidated regions, whose values come from a source with versions:
//
//   - At any time: what is served is never older than a change whose
//     invalidation was issued longer ago than LinkTimeout and StaleMax (and
//     the way of the message); on the node that issued it, never older at all.
//   - After the quiet time: nothing stale is held. That is where a fill
//     without its ticket would be found.
//
// Of strict regions: what is served, and the changes at the source, are
// linearizable by key (porcupine), whatever happens to the network.
//
// Of sessions (Acks): as soon as a write returns, as many peers as asked for
// hold it, or something newer. A value is taken (Take) once at most. What one
// client is told who goes from node to node, while no more of them end than the
// acknowledgements allow for, is linearizable.
//
// Where nothing happens but restarts in turn (flavour restarts), or the troubles of one
// host or of one pair (flavour sick):
//
//   - Availability: a healthy host that has been ready answers every command and stops
//     without an error, and a restarted one becomes ready. Of two hosts with a bad link,
//     one goes on. This is not judged if a host stops while another loads.
//   - No answer from a region that is not loaded: a read sees what was written before its
//     node started. So none is wrongly empty, and no counter falls.
//   - With Acks=linked a read sees every write that has returned. Between a host that is
//     sick or was left out and another, that holds after LinkTimeout and the time to
//     reconnect, unless they have no link and no third host passes changes on. Beside two
//     healthy hosts, a sick one misses no write at all once it has been left out for so long.
//
// Of ordered regions, for which RESP clients and the Go API race (ordered_clients.go) on two hosts, two and a
// witness, three or five, with disks or without state. Flavour ordered has mostly stops, kills (also of all, and of
// one host after the other), joins, delays, CPU quotas, failovers on request, clock steps, and old, empty and cloned disks.
// Flavour ordered-cuts has
// mostly pauses and cuts: whole, one-way, of one link, rejecting and flapping.
//
//   - All reads and writes of counters, a lock, sessions and a queue with blocked consumers are linearizable. No
//     transaction is seen in part, a refused command has no effect, and no two nodes serve as the primary.
//   - The majority, or the primary of two hosts, answers every command: within a second of a stop or kill -9, and
//     within three of any other fault. Without a fault, a read of a key that is not being written takes no time.
//   - While the primary's own links are slow or flap, all hosts may hold their commands. Flavour survival checks the
//     bound of 30 seconds for that.
//   - The other hosts hold their commands, and serve within five seconds of the last fault. By then all copies are
//     current, unless one is on probation, and no operator has helped.
//   - If two hosts are cut for longer than TakeoverAfter, the history with more writes stays linearizable, and of
//     the other only the log-outs remain (ordered_diverge.go).
//
// Of the cluster that lateral invite and lateral join make (flavour default, nearly half of all schedules): mostly two
// hosts with the product's own settings, TLS and simulated disks, with and without multicast. Clocks differ a little,
// and advance while a command runs. A host that starts may read its files slowly, and relays meanwhile. It has the same judges, and all troubles that are shorter than TakeoverAfter.
// Its clients do more (default_clients.go, default_keys.go):
//
//   - Transactions, scripts and renames move amounts between keys, whose sum stays the same in every read.
//   - A job of a list or of a consumer group has one worker, and ends where the answered calls have brought it.
//   - A transaction or script sees one instant, so a rate limiter never lacks its TTL.
//   - A key ends when its TTL does. One that is renewed in its last moments, or renamed, has its value and its
//     TTL on every host as soon as that is answered, and at the end.
//   - In a full cache, a page may vanish, but then for all hosts, and no earlier value returns (default_pages.go).
//   - A client that times out hangs up and repeats. What it has sent while there was no primary never runs.
//
// Flavour light adds one or two light hosts to such a cluster (light.go), with the same clients and judges. They are cut off,
// paused, throttled, delayed and ended, also while the primary changes. Half of them evict all the time, and clients remove keys by prefix.
//
// Flavour tier turns a backing tier on and off beside such a cluster (tier.go). Every host evicts at random, the tier is
// cut off or slow, and the primary changes while the tier lacks its last writes. Valkey runs commands late or twice,
// is full, reshards, loses replicas and data, and fails over, also while the old master still accepts writes.
// Only a loss that the hosts report excuses a wrong answer.
//
// Of invited clusters whose circumstances are drawn independently of each other (flavour survival, survival.go): the
// order of starts, new addresses, a DNS name, full, hanging, old and empty disks, packet loss, hosts that join, leave
// or are removed, full memory and a password.
//
//   - What status says that the cluster survives is made to happen: the loss of hosts, a split, or a restart of all
//     (judge_survival.go).
//   - A connected majority with a current copy comes to serve without an operator (judge_progress.go).
//   - While the links of one host lose packets, are slow, flap or are blocked, a healthy majority never fails to serve for
//     more than 30 seconds (survival_links.go).
//   - An answered write is kept, unless no rule could have prevented its loss (judge_kept.go). No client is served
//     without the password.
//
// Of regions with Persist on 1, 2, 3 or 5 hosts with simulated disks (flavours power and power-ordered). Hosts stop,
// are killed or lose power, singly and all, also while they read their files, merge them or write a snapshot. They
// stay off while removals are forgotten, and come back in any order, in time or after the others have gone on. One
// disk may be slow, full, failing, damaged, emptied or cloned, and one host may have no files and little room. A disk may
// also be a full thin volume, whose syncs fail. Its process then restarts and writes more, and its host reboots, which
// loses the bytes of a failed sync unless they were written again.
// Clients write keys, members of every type, transactions and lifetimes, and read all of it (judge_power.go):
//
//   - A change is kept if a node that held it has stopped cleanly, or has gone on for a second with a good disk.
//   - A node shows every write that is kept, and undoes no such removal. That is not asked while it says that a member
//     is missing, or after a host without its own files has started with no cluster to fill it. It is asked again
//     once all hosts have been back, except of the removals on a host that only a small peer without files has filled.
//   - What had reached only the disk of a host that crashed does not appear in the cluster that has gone on.
//   - No part of a transaction is seen on a single host.
//   - Lifetimes count the time in which hosts were off.
//   - At the end the copies agree, and the files are current and within three times the data, plus 512 KiB
//     and two tail files of 1 MiB.
//
// An ordered region has stricter rules in place of the first four (judge_history.go). Every read shows all that was
// answered or shown before it, in whole transactions, and nothing that the cluster has gone on without. A write may
// be lost only if every current copy has lost power within a second of it, has had a bad disk, or stays away
// for longer than PersistWait.
//
// The search for a linearization is bounded (maxSearch). A history that it cannot decide fails.
//
// # Exceptions
//
// For databases the checkers allow no wrong answer, and no wait beyond the table of docs/guide/guarantees.md, except in
// these cases. Each entry gives the reason why the case cannot be avoided, and quotes the manual. TestExceptions looks
// the quotations up, and keeps the list from growing.
//
//   - Commands wait or are refused on the host that has the fault (trouble.sick, isAble), since it cannot reach a
//     quorum: "A host that is paused or disconnected from the primary serves again within five seconds of the end of that
//     fault."
//   - They do so on all hosts while faults overlap (episode.excuses), since no healthy majority may be left: "So do all
//     hosts after faults that overlap."
//   - A call of such a host stays in doubt (poorService), since outcomes are kept only in memory: "If the outcome of a write
//     cannot be learned after a failure, the connection is closed". So does a call of a light host (outlastsRestart) "if the
//     other hosts restart meanwhile".
//   - A replica that was slow is in sync again only later (closeEpisode, checkRecovery), since a flapping host would
//     otherwise stall writes again and again: "It counts again once it has been prompt for 2 s, or after
//     relapses for up to 5 minutes."
//   - Nil is answered during a fault (mayGiveUp), since the client's timeout runs on and a new primary has not seen the
//     watched keys: "A `WATCH` may fail meanwhile, and a blocking pop may time out although an item waits."
//   - Two hosts both accept writes (diverge, excuseNewPrimary), since neither can tell a partition from a dead peer:
//     "Without a witness, both hosts accept writes once they have been apart for 30 seconds."
//   - No host has a write any more (excuseUnheld, losses), since a healthy cluster does not sync each write: "If all lose
//     their power at once, at most the last second is lost." The same holds if "The disks of all hosts with the latest writes
//     are lost or damaged".
//   - The next primary cannot know what it lacks (excuseNewPrimary, staysAway), and a majority must not wait for ever: "one
//     loses power while all other hosts with the latest writes crash, and those stay down or have failing links for more
//     than 30 seconds". The same holds if "A host is restored from an old image".
//   - Such lost writes return (hasWrittenSince), which is better than discarding them: "A host that returns with more writes
//     brings them back, unless the others have written meanwhile."
//   - No progress is required while a host that was handed votes is away (canGoOn), since it may be serving alone: "Hosts
//     that you stop hand their votes over".
//   - No progress is required of a host with an old disk or a new address (isAble), since it may have forgotten a vote or be
//     a clone: "A host that cannot know that it has the newest data".
//   - Calls wait while the tier is slow, get -OOM while it is full if they need memory, and are refused while it is
//     unreachable (tierExcuses), since it has the only copy of most keys: "A write also waits for Valkey".
//     No answer is judged after a reported loss (checkTierLoss): "If it loses keys, `lateral status` says so."
//
// # What a seed repeats
//
// The plan is a function of the seed alone. The order of goroutines, of select
// and of maps is the Go runtime's, which draws it at random. The seeded build
// (tag simseed, and an overlay of files of the runtime, see overlay_test.go)
// has it drawn from the seed as well, orders nothing by address, and lets nobody
// be preempted, in a system call neither (files are real, see disks.go): with GOMAXPROCS=1, and no garbage collection during a run, a
// seed then repeats a run exactly, which TestSeedRepeats keeps. All tests that
// run schedules build and use that binary, so their verdict depends on the commit alone. Only under
// the race detector do they run in the test's own process, where a seed repeats the faults only.
//
// # Not imitated
//
// Peers of older versions, and the event loops of the RESP server. Only the seeded build can pause or throttle a process.
// Only the flavours default and survival have TLS and multicast; in the others every node lists its peers. The seeded
// build has cheap stand-ins for the elliptic curves of TLS (overlay_test.go).
//
// # Running it
//
//	go test -tags ci -run TestSchedules -rounds 100000 -from new -timeout 0  # new seeds, in one process per core
//	go test -tags ci -run TestSchedules -seed 4711                           # repeat one schedule; -logs adds what nodes log
//	go test -tags ci -run TestSchedules -seed 4711 -save NAME                # keep its plan as a regression test
//	go test -tags ci -run TestRegressions/NAME -rounds 100                   # run that plan with 100 seeds
//	LATERAL_EXHAUSTIVE=1 go test -tags ci -run TestPersistence               # 1,000 schedules with simulated disks
//	LATERAL_FULL=1 go test -tags ci -run TestMutants                         # switch each rule off in turn
//	LATERAL_FULL=1 go test -tags ci -run TestMutants/VoteBinds               # or one
//	go test -tags ci -run TestStories -update                                # rewrite testdata/*.story
//
// The flag -flavour skips the seeds of all kinds of schedules but one (make.go), -duration ends -rounds early, and -go-on
// passes over failures.
// Without -from the seeds begin at 1.
//
// A change of Make changes what each seed means. So no test names a seed: a schedule that has failed is saved
// as a plan in testdata/regressions. The seed in a plan draws only what clients send and the order of goroutines.
//
// A mutant is the program with one rule switched off (package mutant), which some schedule must
// detect. That schedule's plan is saved in testdata/mutants, so Make may change freely. If a plan no longer
// detects its mutant, TestMutants searches for another, which -update saves.
// Schedules rarely hit the races that some rules guard against, such as those for deleting
// tombstones, so TestMutantsProven checks these mutants with tests of other packages.
package sim
