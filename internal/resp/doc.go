// SPDX-License-Identifier: Apache-2.0

// Package resp serves clients of the Redis protocol: it turns their requests into commands for
// regions, and events of regions into messages and invalidations for clients.
//
// A database (SELECT n) is a region, and so are the keys with a prefix (Map). What SET does
// depends on how the region is kept coherent; docs/resp.md describes it for users, with the
// table of commands, which is generated from table.go.
//
// # How a request is carried out
//
// An event loop, or one goroutine per connection, reads requests, carries them out and
// answers. All requests that have arrived are carried out before the answers are written,
// which makes pipelining cheap. table.go says of each command where its keys are and how it is
// carried out:
//
//   - It waits until the regions that it uses are loaded, outside the event loop and the gate,
//     and is answered with LOADING if they are not in time (loading.go).
//   - If the region's settings allow it, keys that are not in memory are fetched first
//     from disks, remote tiers or peers (fetch).
//   - The command runs while it holds the gate: shared, or exclusively if it is atomic
//     over several keys, as EXEC is. It reads memory only and does not block, except for
//     writes to a strict region within EXEC, which take as long as its lease at most. A
//     client keeps the gate from one request to the next until it blocks.
//   - A command that reads before it writes makes the write conditional
//     (cache.Command.Seen) and starts again if the key was written in between, by a
//     client of this node, another API or a peer (update). So INCR and SET NX are atomic
//     on this node. Between nodes they are not, since there is no coordinator.
//   - A script (scripts.go, package script) holds the gate exclusively while it runs, and
//     its commands are carried out as those of EXEC are. Its writes are conditional on
//     what it has read; if a peer wrote in between, the script starts again.
//   - Writes whose requests were read together are sent to peers together (gathered),
//     before any client waits for them.
//   - Acknowledgements that the region's settings demand are awaited outside the gate. If
//     they do not come the answer is NOREPLICAS.
//
// # Messages and invalidations
//
// They wait in a bounded queue per client (pushes) and are written when no request of that
// client is being answered. A client receives an answer before the invalidation of the key
// that it read, so it never caches a value for good that was stale when it arrived.
//
// Invalidations come from watchers of the regions (regionWatchers), which also report changes
// by peers. If a watcher has missed events, or a region has dropped its contents because of a
// gap, every tracking client is told to clear its cache.
//
// # The stop
//
// The listeners are closed first. After Config.StopGrace no more requests are read; those that have
// been read are carried out and answered, and blocked clients are released without an item. Each
// connection is then closed in a way that does not reset it (stop.go).
//
// # Limits
//
// Package wire limits single requests. Here are limited: clients (MaxClients), pending bytes
// per client (PushLimit for messages, OutputLimit for answers; see output.go), tracked keys
// (TrackedKeys), commands and bytes of a transaction, watched keys, channels, prefixes and
// stored scripts. Package fields limits the size of a hash.
//
// # Not protected against
//
// A client with write permission can read and change all mapped regions, list and close
// connections, and block others by a script for ScriptTime.
package resp
