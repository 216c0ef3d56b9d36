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
