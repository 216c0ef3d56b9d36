// SPDX-License-Identifier: Apache-2.0

// Package interop tests Lateral with unmodified Java nodes of JCS 1.3, 2.2.1 and 3.2.1 (see java/pom.xml).
// Each node runs in its own JVM, which the tests control through java/Driver.java.
//
// Java also produces the golden files in internal/cluster/jcs/testdata/golden (java/Capture.java) and in
// internal/base/javaser/testdata (Golden.java). This command regenerates them:
//
//	LATERAL_FULL=1 go test -tags ci ./test/interop -run Goldens -update
//
// Without -update, the tests compare the files with Java's output, ignoring IDs, times and ports.
// JCS 1.3.3.5 and the unreleased JCS 4 have no Maven artifacts, so they are tested with the captures in
// internal/cluster/jcs/testdata/wire, whose README gives their origin.
//
// Three measurements run only with -rounds, because they take minutes or load the whole machine:
//
//	LATERAL_FULL=1 go test -tags ci ./test/interop -run Starved -v -rounds 3   # puts that JCS 3.2.1 drops while Lateral gets no CPU
//	LATERAL_FULL=1 go test -tags ci ./test/interop -run Meshing -v -rounds 3   # time until two nodes discover each other
//	LATERAL_FULL=1 go test -tags ci ./test/interop -run Deaf -v -rounds 30     # how often an early connection kills a JCS 1.3 listener
//
// The tests need java, javac and mvn in PATH. Without these tools they are skipped, or fail if LATERAL_REQUIRE is set.
package interop
