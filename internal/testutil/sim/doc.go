// SPDX-License-Identifier: Apache-2.0

// Package sim is Lateral's fault simulator. It runs whole clusters of real nodes in one process, on
// an in-memory network and in virtual time, injects faults, and checks the results against the
// product's guarantees.
//
// A Plan is a schedule of faults and client operations. The faults include crashes and restarts,
// partitions, broken connections, slow or lossy links, wrong clocks, shared addresses and bad
// disks. Make generates a random plan from a seed. A story (testdata/*.story) is a handwritten plan
// with the same steps. Run executes a plan in a testing/synctest bubble, and returns the violations
// that the checkers found.
//
// A flavour is a family of generated plans, with its own regions, clients and faults. A host is a
// simulated machine, and an incarnation is one run of a node's process on a host. A stamp is the
// version of a write.
//
// # Reading order
//
//   - plan.go defines plans, and lists every kind of step.
//   - make.go lists the flavours, and generates a plan from a seed.
//   - run.go executes a plan, and waits for the cluster to converge.
//   - cluster.go starts and terminates the simulated nodes.
//   - check.go has the checkers for cache regions, and check_ordered.go has the checkers for
//     databases.
//
// # What is checked
//
// Replicated regions are checked after all faults are healed and the cluster has had a bounded time
// to settle:
//
//   - Convergence: all running nodes have equal digests and equal contents. Every two nodes that
//     can reach each other share one connection. Every node is ready and serves without an
//     operator's help.
//   - No loss, no resurrection: a key holds the newest write that had to survive, or a newer write.
//     A write has to survive if its node still runs, or a running node was seen to hold it. It also
//     has to survive if K peers acknowledged it and at most K nodes have terminated since, or if
//     all later terminations were clean stops that left another node running.
//   - At any time, a node never goes back. An older value does not replace a newer value, and a
//     value does not reappear on a node that knows of its removal.
//   - TTLs: an element expires when its most recently set TTL runs out, and not before. The fields
//     of a hash are checked one by one.
//   - Sets, sorted sets, lists and large hashes: no member is lost or resurrected.
//   - Locks (SET NX PX and a compare-and-delete script): a node grants a lock to one client at a
//     time. A release never removes a lock that the node knows to be another client's, and no
//     client finds a lock after its TTL.
//   - Disks: the last node of a cluster has its previous contents as soon as it has restarted. No
//     disk brings back a removed or replaced value.
//
// Invalidated regions cache values from a versioned source:
//
//   - At any time, a node serves no value that was invalidated longer ago than LinkTimeout plus
//     StaleMax plus the network delay. The node that issued an invalidation does not serve the old
//     value at all.
//   - After the cluster has settled, no node holds a stale value. This check detects a load that
//     stores its result despite a concurrent invalidation.
//
// In strict regions, the reads and the changes at the source are linearizable per key (checked with
// porcupine), whatever happens to the network.
//
// For sessions (regions with Acks), the requested number of peers hold a write, or a newer one, as
// soon as the write returns. Take returns a value at most once. The history of one client that
// moves between nodes is linearizable, as long as no more nodes terminate than the acknowledgements
// allow for.
//
// Flavour restarts has only rolling restarts, and flavour sick has only the faults of one host or
// of one pair of hosts. Both check:
//
//   - Availability: a healthy host that has been ready answers every command and stops without an
//     error, and a restarted host becomes ready. Of two hosts with a bad link, one keeps serving.
//     Availability is not checked if a host stops while another is loading.
//   - No region answers before it is loaded: a read sees the writes from before its node started.
//     So no read is wrongly empty, and no counter decreases.
//   - With Acks=linked, a read sees every write that has returned. If the reader or the writer is
//     faulty, or missed an acknowledgement timeout, this is required only after LinkTimeout plus
//     the time to reconnect. It is not required if the two hosts have no link and no third host
//     forwards their changes. In a cluster with two healthy hosts, a faulty host's reads miss no
//     write at all once the healthy hosts have excluded it for that long.
//
// In databases, RESP clients and the Go API compete for the same keys (ordered_clients.go). The
// cluster has two hosts, two hosts and a witness, three hosts or five hosts, with or without disks.
// Flavour ordered mostly has stops, kills (also of all hosts, at once or in turn), joins, delays,
// CPU quotas, requested failovers, clock steps, and old, empty and cloned disks. Flavour
// ordered-cuts mostly has pauses and partitions: complete, one-way, of one link, rejecting and
// flapping.
//
//   - All reads and writes of counters, a lock, sessions and a queue with blocked consumers are
//     linearizable. No transaction is partly visible, a refused command has no effect, and no two
//     nodes serve as the primary.
//   - The majority, or the primary of two hosts, answers every command: within a second of a stop
//     or kill -9, and within three seconds of any other fault. Without a fault, a read of a key
//     that is not being written takes no time.
//   - While the primary's own links are slow or flapping, commands may wait on all hosts. Flavour
//     survival checks that this lasts at most 30 seconds.
//   - On the remaining hosts commands wait, and these hosts serve within five seconds of the last
//     fault. By then all replicas are in sync without an operator's help, except a replica on
//     probation for having been slow.
//   - However long the primary of two hosts is unreachable, the replica does not take over.
//
// Flavour default, the most frequent one, simulates the cluster that lateral invite and lateral
// join create. It mostly has two hosts, with the product's own settings, TLS and simulated disks,
// with or without multicast. Clocks differ a little, and advance while a command runs. A starting
// host may read its files slowly, and relays commands to the primary meanwhile. The flavour uses
// the database checkers, and faults of up to 30 seconds. Its clients run more
// workloads (default_clients.go, default_keys.go):
//
//   - Transactions, scripts and renames move amounts between keys, whose sum is the same in every
//     read.
//   - A job in a list or a consumer group has one worker, and ends up in the stage that the
//     acknowledged calls imply.
//   - A transaction or script sees a single instant, so a rate limiter always has a TTL.
//   - A key expires on time. A key that is renamed, or renewed just before it expires, has its
//     value and TTL on every host, both when the write is acknowledged and at the end of the run.
//   - In a full cache, a page may be evicted, but then on all hosts, and no earlier value reappears
//     (default_pages.go).
//   - Commands and scripts that mostly change nothing, which replicas answer themselves, are
//     linearizable together with all other calls (default_polls.go).
//   - A client that times out disconnects and retries. A command that it abandoned while there was
//     no primary never runs.
//   - Clients also abandon changes of a library, a setting and a user. Such a change never replaces a
//     newer one that was acknowledged (default_changes.go).
//
// Flavour light adds one or two light hosts to a default cluster (light.go), with the same clients
// and checkers. The light hosts are partitioned, paused, throttled, delayed and terminated, also
// during failovers. Half of them evict constantly, and clients remove keys by prefix.
//
// Flavour tier turns a backing tier on and off in a default cluster (tier.go). Every host evicts
// keys at random, the tier is unreachable or slow, and the primary changes before its last writes
// have reached the tier. Valkey runs commands late or twice, fills up, reshards, loses replicas and
// data, and fails over, also while the old master still accepts writes. A wrong answer is allowed
// only if the hosts report a data loss.
//
// Flavour survival (survival.go) combines independently chosen conditions in an invited cluster:
// the order of starts, new addresses, a DNS name, full, hanging, old and empty disks, packet loss,
// hosts that join, leave or are removed, full memory and a password.
//
//   - The simulator causes a failure that lateral status claims the cluster survives: the loss of
//     hosts, a partition, or a restart of all hosts (check_survival.go).
//     That includes a witness whose disk has failed unnoticed.
//   - While all disks hang together, every in-sync host answers reads.
//   - A connected majority with an in-sync replica starts serving without an operator
//     (check_progress.go).
//   - While the links of one host are lossy, slow, flapping or blocked, a healthy majority is never
//     unavailable for more than 30 seconds (survival_links.go).
//   - After a takeover by hand, a returning host never displaces the cluster. It rejoins by itself, or
//     keeps the writes that the cluster lacks (check_takeover.go).
//   - An acknowledged write survives, unless no protocol could have prevented its loss
//     (check_kept.go). No client is served without the password.
//   - The same holds for a change of a library, a setting, a user or a password that was acknowledged or seen. No
//     change of a dismissed host reaches the cluster (survival_changes.go).
//
// Flavour arbiter (arbiter.go) gives two permanent hosts an arbiter, and sometimes a light or an
// ephemeral host. It has the database checkers, the faults of flavour ordered, bad disks, partitions
// of up to a minute, and a setting that is turned off and on. The arbiter is a simulated SQL server
// (arbiter_server.go). It is down, hanging, slow or read-only for one host or both, drops
// connections, and commits late or without an answer. It loses its table, is restored from a backup,
// fails over to a replica that lacks commits, and has a separate copy for one host.
//
//   - After a machine's death or a partition, one host serves within three seconds. A fault of the
//     SQL server extends that wait only if it overlaps the decision, or has ended at most ten
//     seconds earlier (check_arbiter.go).
//   - A fault of the SQL server excuses no other wait, not even while hosts stop or are killed in turn.
//   - Writes may be refused with -MISCONF only while one host's disk is full and the hosts are partitioned.
//   - With a healthy SQL server, the hosts agree on a token as part of every recovery.
//   - An ephemeral host need not serve during a partition. It may fail a read that spans a failover
//     if the object was written as the primary failed, because the read may have seen an uncommitted write.
//
// The flavour avoids the one restore that package arbiter cannot detect. If a restore discards a
// commit of one host and no acknowledged commit of the other, the other host cannot reach the
// server until the first has written again (sqlServer.restore). A copy that has the server's
// identity is such a restore too, so the hosts stay connected until both have checked it twice.
//
// Flavours power and power-ordered run regions with Persist on 1, 2, 3 or 5 hosts with simulated
// disks. Hosts stop, are killed or lose power, singly and all together, also while they read their
// files, merge them or write a snapshot. They stay down until tombstones are purged, and return in
// any order, before or after the other hosts have continued without them. One disk may be slow,
// full, failing, damaged, emptied or cloned, and one host may have no files and little memory. A
// disk may also be a full thin volume, whose syncs fail. Its process then restarts and writes more,
// and its host reboots, which loses the bytes of a failed sync unless they were written again.
// Clients write keys, members of every type, transactions and TTLs, and read everything back
// (check_power.go):
//
//   - A change counts as durable if a node that held it has stopped cleanly, or has kept running
//     for a second with a good disk.
//   - A node shows every durable write, and undoes no durable removal. This is not required while
//     the node rightly warns that a member is missing, or after a host without its own files has started
//     with no cluster to load from. It is required again once all hosts have been back, except for
//     removals on a host that has loaded only from a small peer without files.
//   - A change that reached only the disk of a crashed host does not appear in the cluster that
//     continued without that host.
//   - On a single host, no transaction is partly visible.
//   - TTLs keep running while hosts are down.
//   - At the end the replicas agree, and the files are up to date and within three times the data,
//     plus 512 KiB and two tail files of 1 MiB.
//
// For a database, stricter rules replace the first four (check_history.go). Every read shows
// everything that was acknowledged or read before it, in whole transactions, and no write that the
// cluster has continued without. The disks of all its hosts may also be full at once. With the
// default appendfsync, which three plans in four have, a write may be lost only if files were
// damaged or replaced. With everysec it may also be lost if every in-sync replica has lost power
// within a second of the write, has had a bad disk, or stays down for longer than PersistWait.
//
// The search for a linearization is bounded (maxSearch). A history that cannot be decided within
// the bound counts as a failure.
//
// # Exceptions
//
// For databases the checkers allow no wrong answer, and no wait beyond the table of docs/guide/guarantees.md, except in
// these cases. Each entry gives the reason why the case cannot be avoided, and quotes the manual. TestExceptions looks
// the quotations up, and keeps the list from growing.
//
// Every exception needs an injected fault, which also limits how long it applies. The checkers read roles and views from
// the hosts to learn whom a fault has hit, but a host's report of a problem is never enough for an exception.
//
//   - Commands wait or are refused on the host that has the fault (trouble.sick, isAble), since it cannot reach a
//     quorum: "A paused host serves again within five seconds after it resumes." "A host that was disconnected from the
//     primary serves again within five seconds after the network recovers."
//   - They do so on all hosts while faults overlap (episode.excuses), since no healthy majority may be left: "After overlapping faults, all hosts serve again within five seconds of the end of the last fault."
//   - A call of such a host stays in doubt (poorService), since outcomes are kept only in memory: "If the outcome of a write
//     cannot be learned after a failure, the connection is closed". So does a call of a light host (outlastsRestart) "if the
//     other hosts restart meanwhile".
//   - After a fault of its links or its CPU, a replica is in sync again only later (checkHealth, checkRecovery), since a flapping host would
//     otherwise stall writes again and again: "The demotion ends once the host has responded promptly for 2 s, or for up to 5 minutes if it has been slow repeatedly."
//   - Nil is answered during a fault (mayGiveUp), since the client's timeout runs on and a new primary has not seen the
//     watched keys: "During a failure, a `WATCH` may fail, and a blocking pop may time out although an item is available."
//   - The writes that a host lacks are lost when the operator takes over on it (tryTakeover), since the operator has
//     confirmed that: "on a host that lacks the latest writes".
//   - No host has a write any more (excuseUnheld, losses), since no copy is left: "The disks of all hosts with the latest writes
//     are destroyed". Only with appendfsync everysec does the same hold if "all hosts with the latest writes lose power, or fail
//     while their disks are faulty".
//   - The next primary cannot know what it lacks (excuseNewPrimary, staysAway), and a majority must not wait for ever:
//     "After a restore from an old image, or a power failure with a weaker `appendfsync`, a host may not know that its files are outdated."
//   - Such lost writes return (hasWrittenSince), which is better than discarding them: "A host that returns with more writes
//     brings them back, unless the others have written meanwhile."
//   - No progress is required while a host is away that may have served alone (canGoOn,
//     electedHostIsDown). It was either handed the votes, or elected as the only in-sync host: "A host
//     that you stop hands its vote over". "If the primary fails while it has no in-sync replica, the
//     other hosts wait for that primary to return".
//   - No progress is required of a host with an old disk or a new address (isAble), since it may
//     have forgotten a vote or be a clone: "A host that cannot know that it has the newest data".
//   - Calls wait while the tier is slow, get -OOM while it is full if they need memory, and are
//     refused while it is unreachable (tierExcuses), since it has the only copy of most keys: "A
//     write also waits for Valkey". No answer is checked after a reported loss (checkTierLoss): "If
//     the master lacks older writes too, `lateral status` fails within seconds".
//
// # What a seed reproduces
//
// The plan is a function of the seed alone. The order of goroutines, of select cases and of map
// iteration normally comes from the Go runtime's own random numbers. The seeded build (tag simseed,
// plus an overlay of runtime files, see overlay_test.go) derives that order from the seed too. It
// orders nothing by address, and preempts no goroutine, not even in a system call (some files are
// real, see disks.go). With GOMAXPROCS=1 and no garbage collection during a run, a seed then
// reproduces a run exactly, as TestSeedRepeats verifies.
//
// All tests that run schedules build and use that binary, so their results depend only on the
// commit. Under the race detector, however, schedules run in the test's own process, where a seed
// reproduces only the faults.
//
// # Not simulated
//
// The simulator covers neither peers of older versions nor the event loops of the RESP server. Only
// the seeded build can pause or throttle a process. Only invited clusters (flavours default, light,
// tier, survival and a part of arbiter) have TLS and multicast; otherwise every node lists its peers.
// The seeded build replaces the elliptic curves of TLS with cheap fakes (overlay_test.go). Flavour
// arbiter sets the store directly, without SQL drivers or the command that sets up the SQL witness.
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
// The flag -flavour runs only the seeds of one flavour (make.go), -duration limits the time for
// -rounds, and -go-on continues after failures. Without -from the seeds begin at 1. Flavour arbiter has
// its own seeds, above 10^18. They run only with -flavour arbiter, in TestArbiter and in the search.
//
// Changing Make changes the plan of every seed, so no test refers to a seed. A failed schedule is
// instead saved as a plan in testdata/regressions. The seed in a saved plan drives only the random
// choices during the run, such as client requests and the order of goroutines.
//
// A mutant is the program with one rule switched off (package mutant), which some schedule must
// detect. That schedule's plan is saved in testdata/mutants, so Make may change freely. If a plan no longer
// detects its mutant, TestMutants searches for another, which -update saves.
// Schedules rarely hit the races that some rules guard against, such as those for deleting
// tombstones, so TestMutantsProven checks these mutants with tests of other packages.
package sim
