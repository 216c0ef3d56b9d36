// SPDX-License-Identifier: Apache-2.0

// Package hitrate compares the hit rate of two default hosts with those of Redis and Valkey.
//
//	.ci/run servers
//	sudo LATERAL_FULL=1 go test -v ./benchmarks/hitrate
//
// A client reads the keys of a Zipf trace, and stores those that are missing. The server has a maxmemory, and Lateral
// gets room for the number of keys that it has held on average. All requests go to the host that is not the primary, so the one
// that evicts sees no read itself. The first third of the trace is not counted.
package hitrate
