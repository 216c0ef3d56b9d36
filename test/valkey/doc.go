// SPDX-License-Identifier: Apache-2.0

// Package valkey runs Valkey's own test suite against a service.
//
//	.ci/run checkouts
//	LATERAL_FULL=1 go test -tags ci -v ./test/valkey
//
// Twenty-eight units of the suite (commit 55bbbe09) run unmodified, each against one service: string,
// incr, hash, set, zset, list, list-2, list-3, stream, stream-cgroups, expire, keyspace, scan, multi,
// scripting, pubsub, tracking, protocol, introspection, bitops, bitfield, hyperloglog, geo, dump, sort,
// maxmemory, acl and acl-v2.
//
// They run again against an ordered node that is not the primary, where two more tests differ: WAIT
// counts the other node, and MONITOR does not show the commands of a script that runs there. The run
// needs Tcl, and fails on any failure that testdata/differences.txt does not list.
//
//	1,762  Pass
//	  188  Need FUNCTION
//	   20  Need other missing commands: SWAPDB …
//	   11  Need settings that CONFIG lacks or cannot change
//	   13  Expect Valkey's reply where it differs from Redis 7, or share such a test's name
//	    8  Read missing fields of INFO or CLIENT LIST
//	    6  Expect ~ to trim a stream inexactly
//	   12  Expect SCRIPT KILL to spare a script that has written, or need SHUTDOWN
//	   20  Need Valkey's internals or its own program
//	   14  Other behaviour, such as one BCAST message per key
//	   67  Left out: fuzz, corruption, crash and sandbox escape tests
//
// The suite's tags exclude another 179 tests or blocks, which need DEBUG, replicas, snapshots,
// gigabytes of memory or a server of their own. Encodings are not checked, so a test of only an encoding
// passes trivially. In the suite's client, testdata/shim.tcl answers FUNCTION FLUSH, and CONFIG for save
// and Valkey's encoding thresholds. It gives maxmemory to the suite's database, since no process fits into its limits.
// Every other command reaches the service.
//
// Of the 137 tests of acl and acl-v2, 131 pass. Five need DEBUG, FUNCTION or Valkey's own
// program, and one counts a refused blocked read otherwise. testdata/acl.tcl starts a service for each redis.conf.
//
// The unit hashexpire comes from Valkey 9.0.4, and is counted apart. Of its 350 tests for one server, 316
// pass. Of the others, 24 expect an error text or an event where Valkey differs from Redis 8, 8 expect an
// expired field to linger, and 2 need a replica or a new server. Its shim, testdata/hashexpire.tcl,
// renames two counters of INFO and answers DEBUG SET-ACTIVE-EXPIRE. A node that is not the primary removes
// what has expired only after the primary's next heartbeat. There the shim waits for that before INFO counts
// keys, and two of the 8 are left out, since their outcome depends on that heartbeat.
package valkey
