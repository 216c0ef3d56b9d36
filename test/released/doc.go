// SPDX-License-Identifier: Apache-2.0

// Package released tests the working tree against the released builds, which it makes from the
// git history. The tests need LATERAL_FULL=1, a clone with those commits and, except for
// TestPublicAPI, root on Linux.
//
// For each release that has, or lacks, what the test is about:
//
//	TestDefaultCluster  the two hosts of invite and join, with either build as the primary: transactions,
//	                    scripts and TTLs from both hosts, and a crash of the primary
//	TestDefaultFiles    the release's snapshot and log open whole, after a stop and after a crash of all
//	TestDefaultUpgrade  two and three hosts count while they are upgraded, rolled back before the last, and upgraded
//	TestDefaultFeatures light hosts, long values, comparisons and failovers work with either build as the primary
//	TestRotatedSecret   either build links by the secret that the other has rotated and stored
//	TestTierFiles       the writes that the release's tier lacked at a crash are completed from the files of either host
//	TestTierUpgrade     hosts beside a tier with the released ACL are upgraded in turn, and one is rolled back
//	TestTierOf86bf055d  both of these for that build and its ACL, on a server with a replica and a memory limit
//	TestLateRelease     a host that is rolled back to a release without views serves nothing, and is reported
//	TestOlderPeer…      a release before the latest exchanges no key of a database, while cache regions work
//	TestRefused…        beside such a release with views only one side serves; also with a witness and a light host
//	TestStopOfAll       a host that was upgraded too early waits, and its files do not replace newer ones
//	TestMixedMesh       both builds in one mesh, with and without a secret: replication, removals,
//	                    invalidation, leases, remote gets, takes and messages, in both directions
//	TestFill            an empty node of either build is filled by the other
//	TestSync            nodes that were written to while apart exchange what differs
//	TestRollingUpgrade  three hosts are upgraded and rolled back in turn, under writes
//	TestExactUpgrade    the same with an exact region, in which a lock is held
//	TestExactPersist    an upgrade switches Persist on, all hosts crash, and are rolled back
//	TestExactFiles      either build opens the other's Raft files whole
//	TestOrderedUpgrade  ordered regions are upgraded host by host, from older releases through their successors
//	TestGroups…         consumer groups are refused in an exact region beside the release
//	TestStateDirectory  either build waits for the members that the other has recorded
//	TestDiskUpgrade     the release's disk files open whole
//	TestDiskRollback    the release opens files that the working tree has written to
//	TestExtensions…     lifetimes of hash fields are refused beside the release; if it comes later, to a mesh,
//	                    an exact region or the tiers, it never serves a field that has one
//	TestCommandLine     the program of either build operates the other's service
//	TestPublicAPI       apidiff finds no incompatible change in the public packages
//
// TestPersistBesideRelease restarts a node with Persist beside a release that has removed keys meanwhile.
// TestPersistFormat opens a snapshot and a log of format version 1 from testdata.
//
// Only the latest release is built and tested, unless LATERAL_EXHAUSTIVE=1 adds the others, and further variants.
//
// The tests judge by data that is read back. They wait for conditions and never for a time, and
// the services' timeouts are long, so the verdict does not depend on the machine's speed.
//
// To add a release, add a row to All in internal/testutil/release. If it brings a new type of
// value, add a Feature there and a row to samples in samples_test.go.
//
// # What the released builds do with newer data
//
// While a node with a protocol below 8 is a member, the commands that create lifetimes of hash fields or
// consumer groups fail in replicated and exact regions, and name that node. If it joins later:
//
//   - In a replicated region it is sent the key without these fields and groups, and the
//     sender logs a warning. Protocol 5 is sent nothing of such a hash. The other nodes keep everything,
//     the replicas count as different, and each comparison sends those keys again.
//   - In an invalidated region a peer answers its get as a miss.
//   - It is not admitted to an exact region, and stays unready until the region has no such data.
//   - On a disk or remote tier, protocol 7 takes the key for a miss, and a write replaces it. So it does
//     with a hash that remembers an expired field or a lifetime that was taken back. Protocol 5 sets the
//     disk's file aside, and takes a remote value for a string.
//
// Such a node is never left out, is sent large values and snapshots whole, goes on writing when a peer's
// memory is full, and does not answer a node that it rejects. Only its modes are compared with those of
// its peers.
//
// Beside 282077b, EXPIRE and its relatives rewrite the value and can overwrite a concurrent write, and a
// hash that is removed and written again may get back a concurrently written field. That build creates
// unmapped databases from jcs.default, has no history for the dashboard, and must be restarted to rejoin
// after lateral forget.
//
// # Beside 7ef80dee
//
// It takes no part in ordered regions, but is told a later list of hosts, so that it does not take over (replication/compat.go).
//
// # Beside c582e3b and earlier builds
//
//   - While one is linked and no member is missing, current nodes rewrite old keys for it, 10,000 of each region
//     every 30 s, so that it does not drop them for their age.
//   - It may drop messages. PUBLISH does not count its subscribers, and it shares no scripts, cursors or clients.
//     It runs no script of a restricted user.
//   - It takes no part in ordered regions (mesh/compat_ordered.go). It ignores ACL rules and shared settings, and takes
//     no keys above 64 MiB or messages above 1 MiB.
package released
