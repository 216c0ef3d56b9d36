// SPDX-License-Identifier: Apache-2.0

// Package soak exercises all features together for a long time, because bugs tend to appear where
// two features interact:
//
//	LATERAL_FULL=1 go test -tags ci -v ./test/soak -seed 4 -duration 1h -timeout 2h
//
// The test boots machines that each run their own systemd, installs the working tree's package, and
// forms a cluster of two hosts, a witness and a light host. The cluster uses a password, keyspace
// notifications and regular backups, and holds a full cache in addition to job queues. On each
// host that serves clients, PHP increments counters in locked sessions, Sidekiq and BullMQ run
// jobs, and other clients race for counters and locks, use the cache and subscribe to channels.
//
// A run is a series of steps. Each step is either an operator's task from the guide
// (tasks_linux_test.go), or a fault during which a task is performed (faults_linux_test.go). The
// seed determines the order of the steps and their hosts, but cannot reproduce the timing. In the
// second half of the run one host is never restarted, so that a leak has time to show. After each
// step, four checkers run:
//
//   - Answers. The calls are linearizable, no session or cached value is stale, every job has run
//     once, no subscriber has missed a message without being disconnected, and the replicas are
//     equal. A host that the fault makes unavailable may close connections or reply LOADING, but
//     return no other error.
//   - Seconds. The hosts that should keep serving respond within the time that the guide promises,
//     and the other hosts respond soon after the fault is repaired. Time during which the real
//     machine gave a host no CPU is measured and not counted.
//   - Status. The cluster status reports a failed host and blames no other host. Afterwards it is
//     healthy and lists the hosts correctly. No host was falsely suspected, unless the step has
//     silenced it or the real machine has stalled.
//   - Growth. Memory and files stay within their limits, and a process's memory use and number of
//     file descriptors do not keep growing.
//
// The run stops at the first failure. The flag -artifacts keeps the machines' journals and the
// applications' logs. If LATERAL_MUTANT names a rule of package mutant, the machines run a
// program with that rule switched off, and the run should fail.
package soak
