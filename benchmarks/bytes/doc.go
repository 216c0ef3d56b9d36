// SPDX-License-Identifier: Apache-2.0

// Package bytes counts what each write command costs on the link and on disk, at two sizes of its key, alone and
// in a transaction. It fails if a cost grows faster than that of Valkey 9 with a replica and appendonly, unless the
// command computes a new large value.
//
//	LATERAL_FULL=1 go test -v ./benchmarks/bytes
//
// Lateral is the two default hosts of package cluster, whose network and disks count exactly. Its link has both
// directions with their encryption, and its client is on the host that is not the primary unless the reply is long.
// Valkey's is the replication stream alone.
package bytes
