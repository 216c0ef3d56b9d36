// SPDX-License-Identifier: Apache-2.0

// Package acceptance tests Lateral as it is deployed. It runs real processes of the built binary,
// configured from stock Open-Xchange files, on hosts made of network namespaces, and observes them
// with an operator's tools. The tests need Linux, root and iproute2, and report what is missing
// otherwise.
//
// TestFaults and TestPartitionUnderLoad subject replicated regions to partitions, packet loss,
// connection resets, kills and wrong clocks. They then compare every element with the replies that
// the clients received. All hosts share one monotonic clock, and at most one process is killed per
// round. Package sim covers invalidated regions, takes and handovers under faults. For a long run:
//
//	LATERAL_FULL=1 go test -tags ci -v -run TestFaults -timeout 3h -duration 2h -seed 4
//
// TestOneOrder races clients on clusters of two hosts, two hosts and a witness, three hosts and
// five hosts. The clusters go through a join, stops, kills, pauses, every kind of partition, clock
// jumps, and outdated, empty and cloned disks (trial_test.go). All reads and writes must be
// linearizable. The hosts that keep serving must respond within one or three seconds, plus any time
// for which the machine stalled. With a witness or more than two hosts, the subtests for faults of
// replicas are skipped unless LATERAL_EXHAUSTIVE is set. No fault targets the witness alone.
//
// The tests named TestLarge… use keys of up to a gigabyte: a Sidekiq backlog, BullMQ's events, and
// a string.
//
// TestQueuesThroughBlips runs BullMQ and Sidekiq on two hosts, through partitions of 1 to 20
// seconds.
//
// TestQueuesThroughUpgrade runs asynq during a rolling upgrade from the latest release.
//
// TestJobQueues runs the programs in the directory queues on two hosts. It needs the libraries that
// ".ci/run full install" provides. To run 10,000 jobs per library:
//
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci -v -run TestJobQueues -timeout 1h
//
// In TestJobQueues the libraries use their default Redis settings, each host has a producer and a
// worker, and each job must run once. A second run kills the primary together with the producer and
// worker on its host. Every accepted job must then run or stay reserved, except for jobs that a
// huey or Celery worker had just taken. The libraries that use consumer groups get 1,000 jobs and a
// third run. That run kills the primary and a worker in the middle of a job, and a worker on the
// other host must claim the job after a second. Package test/exact runs Celery, RQ, Sidekiq and
// BullMQ in exact regions.
//
// TestKillOfAll kills all hosts of a two-host or three-host cluster with kill -9 under load, and
// restarts them in random order. For 100 rounds:
//
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci -v -run TestKillOfAll -timeout 1h
//
// The tests named TestPowerLoss… give each of two default hosts an ext4 file system on a loop
// device, and cut the power of one host, both while the cluster is healthy and while the replica is
// down. TestRebootAfterAFailedSync uses thin-provisioned disks that run out of space. None of these
// tests allows the loss of an acknowledged write.
//
// TestMemoryCap writes 5 GiB of cache entries to three services that may each map 512 MiB.
//
// TestRestartsInTurn performs rolling restarts of two and three hosts with 100,000 sessions under
// load. Between restarts it waits only for systemd's READY=1. For a long run:
//
//	LATERAL_FULL=1 go test -tags ci -v -run TestRestartsInTurn -timeout 1h -rounds 50
package acceptance
