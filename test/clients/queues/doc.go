// SPDX-License-Identifier: Apache-2.0

// Package queues runs unmodified job queue libraries against real Lateral processes. The tests need
// Linux, root and LATERAL_FULL=1.
//
// The tests named TestLarge… use keys of up to a gigabyte: a Sidekiq backlog, BullMQ's events, and
// a string.
//
// TestQueuesThroughBlips runs BullMQ and Sidekiq on two hosts, through partitions of 1 to 20
// seconds.
//
// TestJobQueues runs the programs in the directory apps on two hosts. It needs the libraries that
// ".ci/run install" provides. To run 10,000 jobs per library:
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
package queues
