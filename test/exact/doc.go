// SPDX-License-Identifier: Apache-2.0

// Package exact tests regions with Mode=exact, using real processes in network namespaces. The
// tests need LATERAL_FULL=1. The flag -duration, such as 2h, makes TestFaults run longer.
// TestQueues needs Celery, RQ, Sidekiq and BullMQ, which ".ci/run install" provides.
//
// Package consensus complements these tests with a simulator that checks linearizability under
// random faults. With Persist, the faults include power failures in the middle of a write, disks
// that lose unsynced data, and full or corrupted disks; none of them may make a recovery necessary.
// A second kind of schedule has restarts, crashes that the cluster must tolerate, slow hosts, and
// broken links with limited bandwidth. In those schedules, no client of a healthy host may get an
// error, and no stop may report success after a loss. For long runs:
//
//	go test ./internal/regions/exact/consensus -timeout 0 -run 'Schedules|Operations' -rounds 100000
//	LATERAL_FULL=1 go test ./internal/regions/exact/consensus -run TestMutants
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci ./test/exact -timeout 0 -run TestKillAll
//	LATERAL_FULL=1 go test -tags ci ./test/exact -v -run TestMemoryOfAJoin -join-mb 300
//
// The last command measures memory use while a member joins. With 300 MB in 3,000 keys, the
// leader's resident size grows by up to 55 MB and the new member peaks at 377 MB. With 6 lists of
// 50,000 jobs, the figures are 36 MB and 423 MB. An empty service uses 33 MB.
package exact
