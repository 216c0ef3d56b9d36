// SPDX-License-Identifier: Apache-2.0

// Package engine runs the commands of one region, whether the region is a database or a cache region.
// Redis clients, Go programs and the HTTP API all use a [Region]. Package node builds each Region from
// its settings, and is not involved in running its commands.
//
// A Region holds one of two parts:
//
//	localdb.Database   a database: its db.DB, the replication log and the backing tier
//	cached.Region      a cache region: its peers, leases and tiers
//
// Most Redis commands need even less: package keyspace asks the Region whether it may serve, and then
// uses the db.DB directly.
//
// # Reading order
//
//   - region.go: the Region type.
//   - execute.go: how a command runs on this node.
//   - store.go, reads.go and keys.go: where the Redis server and Go programs enter.
//   - database.go: how a command reaches the primary, and how a read waits for a commit.
//   - loading.go: when a region may answer clients.
//   - acks.go: what a write waits for afterwards.
//   - replica.go: the region as its peers see it.
//   - mode_change.go, mode_notes.go and loan.go: how a region keeps its contents through a change of modes.
package engine
