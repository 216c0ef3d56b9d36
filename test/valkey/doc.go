// SPDX-License-Identifier: Apache-2.0

// Package valkey runs Valkey's own test suite against a Lateral service.
//
//	.ci/run checkouts
//	LATERAL_FULL=1 go test -tags ci -v ./test/valkey
//
// Twenty-eight units of the suite (commit 55bbbe09) run unmodified, each against one service: string,
// incr, hash, set, zset, list, list-2, list-3, stream, stream-cgroups, expire, keyspace, scan, multi,
// scripting, pubsub, tracking, protocol, introspection, bitops, bitfield, hyperloglog, geo, dump, sort,
// maxmemory, acl and acl-v2.
//
// The units run a second time against a replica of a database, where two more tests differ: WAIT
// counts the other node, and MONITOR does not show the commands of a script that runs on the other
// node. The run needs Tcl, and fails on any failure that testdata/differences.txt does not list.
// The results are:
//
//	1,762  Pass
//	  188  Need FUNCTION
//	   20  Need other missing commands: SWAPDB …
//	   11  Need settings that CONFIG lacks or cannot change
//	   13  Expect Valkey's reply where it differs from Redis 7, or share such a test's name
//	    8  Read missing or cached fields of INFO or CLIENT LIST
//	    6  Expect ~ to trim a stream inexactly
//	   12  Expect SCRIPT KILL to spare a script that has written, or need SHUTDOWN
//	   20  Need Valkey's internals or its own program
//	   14  Other behaviour, such as one BCAST message per key
//	   67  Left out: fuzz, corruption, crash and sandbox escape tests
//
// The suite's tags exclude another 179 tests or blocks, which need DEBUG, replicas, snapshots,
// gigabytes of memory or a server of their own. Encodings are not checked, so a test that checks
// only an encoding passes trivially. testdata/shim.tcl intercepts a few commands in the suite's
// client: it answers FUNCTION FLUSH, and CONFIG for save and for Valkey's encoding thresholds. It
// also applies maxmemory to the suite's database only, because no whole process fits within the
// suite's limits. Every other command reaches the service.
//
// Of the 137 tests in acl and acl-v2, 131 pass. Five need DEBUG, FUNCTION or Valkey's own binary,
// and one counts a refused blocking read differently. testdata/acl.tcl starts a service for each
// redis.conf.
//
// The unit hashexpire comes from Valkey 9.0.4 and is counted separately. Of its 350 single-server
// tests, 316 pass. Of the rest, 24 expect an error text or event in which Valkey differs from Redis
// 8, 8 expect an expired field to linger, and 2 need a replica or a new server. The unit's shim,
// testdata/hashexpire.tcl, renames two INFO counters and answers DEBUG SET-ACTIVE-EXPIRE. A replica
// removes expired data only after the primary's next heartbeat. On a replica, the shim therefore
// waits for that heartbeat before INFO counts keys, and two of the 8 tests are left out because
// their outcome depends on the heartbeat.
package valkey
