// SPDX-License-Identifier: Apache-2.0

// Package soak runs everything at once, for a long time, because faults arise where two features meet:
//
//	LATERAL_FULL=1 go test -tags ci -v ./test/soak -seed 4 -duration 1h -timeout 2h
//
// Machines with a systemd of their own install the package of the latest release, and make two hosts and a witness.
// They have a password, a full cache beside the queues, keyspace notifications and regular backups. They are upgraded
// to the working tree's package in turn, and then a light host joins. On each host that serves, PHP counts in locked
// sessions, Sidekiq and BullMQ run jobs, and further clients race for counters and locks, use the cache and subscribe.
//
// A run is a series of steps. Each is a task of the guide (tasks_test.go), or a fault with a task in the middle of it
// (faults_test.go). The seed chooses their order and their hosts, but cannot repeat the timing. In the second half
// of the run one host is never restarted, so that a leak has time to show. After each step come the judges:
//
//   - Answers. The calls are linearizable, no session or cached value is old, every job has run once, no subscriber has
//     missed a message and stayed connected, and the copies are equal. A host that need not serve may close
//     connections or answer LOADING, and nothing else.
//   - Seconds. The hosts that go on answer within the time that the guide promises, and the others soon after the
//     remedy. The time for which the real machine has withheld its processors is measured, and does not count.
//   - Status. It names a host that has failed, blames no other, and is healthy and right about the hosts afterwards.
//   - Growth. Memory and files stay within their limits, and memory and descriptors do not rise while a process lives.
//
// The first failure ends the run. With -artifacts, the journals of the machines and the logs of the applications are
// kept. With LATERAL_MUTANT, the upgrade brings a program that lacks that rule, and the run should fail.
package soak
