// SPDX-License-Identifier: Apache-2.0

// Package failover measures downtime and lost writes during faults, for Lateral and for Redis with
// Sentinel. Its tests fail if Lateral loses a write that it guarantees to keep. To print the tables:
//
//	go run ./benchmarks/redis failover
package failover
