// SPDX-License-Identifier: Apache-2.0

// Package mistakes checks that "healthy" means that clients are served.
//
// Each case makes one mistake on the second of two hosts. There is a case for every ccf key of regions
// and endpoints, for every per-host setting, and for every port that lateral ports lists. Clients then use
// the cluster, before and after the first host fails. If they suffer, lateral status must fail, and it
// or lateral doctor must name the cause. If they do not, lateral status must succeed.
//
// Each network mistake is also made while the cluster runs, and is followed by a restart of one host and
// of all hosts (later_linux_test.go). Clients must be unharmed, or lateral status must have failed before
// the restarts. The commands that lateral doctor prints must then repair the cluster.
//
// The setting sql-witness has cases of its own, with real SQL servers. Most of its mistakes must be refused.
//
// A case states the outcome that it expects, which tells the test what to wait for. The clients' traffic
// must confirm that outcome.
//
// The cases that only edit a ccf file also run in virtual time, as part of the gate. To run all cases
// with real processes:
//
//	LATERAL_FULL=1 go test -tags ci ./test/mistakes
package mistakes
