// SPDX-License-Identifier: Apache-2.0

// Package failover measures, for each fault, the answered writes that are lost and the seconds without service: of
// Lateral on two hosts and with a witness, and of Redis with Sentinel on three. It is a test because its hosts are
// those of package lab, and needs root and redis-server.
//
//	LATERAL_FULL=1 LATERAL_EXHAUSTIVE=1 go test -v ./benchmarks/failover
//
// Without LATERAL_EXHAUSTIVE it measures one short fault.
package failover
