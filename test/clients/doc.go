// SPDX-License-Identifier: Apache-2.0

// Package clients runs the Redis clients that applications have, unmodified,
// against two services on two hosts: what is done on one host is looked for on
// the other, and sessions outlive the host on which they began.
//
// There is nothing here but tests, and a small program per language in a
// folder of its own: php, python, node, java, go (a module of its own, so that
// who uses the library does not get its clients). The pages of sessions are
// those of docs/frameworks.md, from which the tests take them word for word.
// The source of phpredis, whose own tests of sessions are run, comes from Debian.
//
// LATERAL_EXHAUSTIVE=1 adds what takes long: clients' own test suites, more browsers and
// flaps, and the delays of invalidations that docs/benchmarks.md gives.
package clients
