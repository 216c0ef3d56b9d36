// SPDX-License-Identifier: Apache-2.0

// Package drivers tests unmodified cache, session, rate limit and lock drivers on two linked
// services, in ordered, replicated and exact regions, with redis-server as the reference.
//
//	LATERAL_FULL=1 go test ./test/drivers                                       # the ten most used
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -v -timeout 30m ./test/drivers  # all
//
// Each language has one program, called with two ports and the names of the drivers to run
// (none: all). A scenario alternates between the ports and prints "driver<TAB>observation"
// lines, the last of which is "ok", "FAIL reason" or "SKIP reason". The reference run gets the
// port of redis-server twice. A driver passes if both runs print the same and end in "ok".
//
// The environment variable RACE_ROUNDS says how often both hosts then try each lock and limit at the
// same moment. The observation is the set of the numbers of winners that the rounds have had.
//
// Packages of pip, npm and Maven are installed at pinned versions into .ci/.tools/drivers.
// PHP and Ruby libraries are those of Debian 12; a skipped driver names its package. Drivers
// without a package are read from the checkouts that ".ci/run checkouts" makes.
package drivers
