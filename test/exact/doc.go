// SPDX-License-Identifier: Apache-2.0

// Package exact tests regions with Mode=exact in real processes, on hosts that are network
// namespaces. LATERAL_FULL=1 runs the tests. The flag -duration, such as 2h, prolongs TestFaults.
// TestQueues needs Celery, RQ, Sidekiq and BullMQ, which ".ci/run full install" provides.
//
// The simulator of package consensus checks histories for linearizability under random faults. With
// Persist these include power failures in the middle of a write, disks that lose what was not synced, and
// full and damaged disks; none may need a recovery. Another kind of schedule has restarts, tolerated
// crashes, slow hosts and broken links of limited bandwidth. There no client of a healthy host may get an
// error, and no stop may succeed after a loss. For long runs:
//
//	go test ./internal/regions/exact/consensus -timeout 0 -run 'Schedules|Operations' -rounds 100000
//	LATERAL_FULL=1 go test ./internal/regions/exact/consensus -run TestMutants
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci ./test/exact -timeout 0 -run TestKillAll
//	LATERAL_FULL=1 go test -tags ci ./test/exact -v -run TestMemoryOfAJoin -join-mb 300
//
// In the last, with 300 MB as 3,000 keys, the leader's resident size grows by up to 55 MB and the new
// member peaks at 377 MB. As 6 lists of 50,000 jobs the figures are 36 MB and 423 MB. An empty service
// has 33 MB.
package exact
