// SPDX-License-Identifier: Apache-2.0

// Package acceptance tests Lateral as it is deployed: real
// processes of the built binary, started from stock Open-Xchange files on
// hosts made of network namespaces, observed with the tools that an operator
// has. They need root, iproute2 and Linux, and say so otherwise.
//
// TestFaults and TestPartitionUnderLoad run replicated regions through partitions, packet loss,
// resets, kills and wrong clocks, and then compare every element with what the clients were
// answered. All hosts share one monotonic clock, and at most one process is killed per round;
// invalidated regions, takes and handovers under faults are left to package sim. For a long run:
//
//	LATERAL_FULL=1 go test -tags ci -v -run TestFaults -timeout 3h -duration 2h -seed 4
//
// TestOneOrder lets clients race on two hosts, two and a witness, three and five: through a join, stops, kills,
// pauses, cuts of every kind, clock steps, and old, empty and cloned disks (trial_test.go). All reads and writes have
// to be linearizable, and the hosts that go on have to answer within one or three seconds, plus the time for which
// the machine has stalled. With more than two hosts, or a witness, the faults of followers are skipped subtests
// unless LATERAL_EXHAUSTIVE is set. No fault is aimed at the witness alone.
//
// The tests named TestLarge… have keys of up to a gigabyte: a backlog of Sidekiq, the events of BullMQ, and a string.
//
// TestQueuesThroughBlips runs BullMQ and Sidekiq on two hosts, through cuts of 1 to 20 seconds.
//
// TestQueuesThroughUpgrade runs asynq while the latest release is upgraded host by host.
//
// TestJobQueues runs the programs in directory queues on two such hosts. It needs the libraries that
// ".ci/run full install" provides. For 10,000 jobs each:
//
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci -v -run TestJobQueues -timeout 1h
//
// In TestJobQueues the libraries have their default Redis settings, with a producer and a worker on each
// host, and each job must run once. A second run kills the primary with the producer and the worker of
// its host. Every accepted job then runs or stays reserved, but for those that a worker of huey or Celery
// had just taken. The libraries that use consumer groups get 1,000 jobs and a third run, in which a
// worker is killed with the primary in the middle of a job, and one on the other host must claim it after
// a second. Package test/exact runs Celery, RQ, Sidekiq and BullMQ in exact regions.
//
// TestKillOfAll ends two and three hosts with kill -9 under load, and starts them in a random order. For 100 rounds:
//
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -tags ci -v -run TestKillOfAll -timeout 1h
//
// The tests named TestPowerLoss… give two default hosts an ext4 each on a loop device, and cut the power of one: while
// both are healthy, and while the replica is down. TestRebootAfterAFailedSync makes those disks thin volumes that run
// out of space. None of them allows the loss of an acknowledged write.
//
// TestMemoryCap writes 5 GiB of cache entries to three services that may each map 512 MiB.
//
// TestRestartsInTurn restarts two and three hosts with 100,000 sessions under load, waiting only for
// systemd's READY=1. For a long run:
//
//	LATERAL_FULL=1 go test -tags ci -v -run TestRestartsInTurn -timeout 1h -rounds 50
package acceptance
