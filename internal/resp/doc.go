// SPDX-License-Identifier: Apache-2.0

// Package resp serves clients of the Redis protocol: connections, login, dispatch, transactions,
// pub/sub, client-side caching and INFO. docs/resp.md describes it for users.
//
// The rest is in the packages below it, each of which knows nothing of those before it in this list:
//
//	forward    commands that run on another member
//	command    the table of commands, and those that need no connection
//	keyspace   a client's view of the data, over regions
//	script     Lua
//	wire       the protocol's encoding
//	eventloop  epoll; it knows none of the others
//
// # How a request is carried out
//
// An event loop (loop.go), or one goroutine per connection, reads requests, carries them out and
// answers (requests.go). All requests that have arrived are carried out before the replies are
// written, which makes pipelining cheap. dispatch.go takes each through these steps, by the flags
// in its row:
//
//  1. It is refused, queued for EXEC, or handed to package forward: for the leader of an exact
//     region (forwarding.go), or for the primary of the ordered ones, if that is another node (ordered.go).
//  2. It waits for the end of a CLIENT PAUSE, and until its regions are loaded (loading.go).
//  3. Keys that memory lacks are fetched from tiers or peers, if the region's settings allow it.
//  4. It runs under the gate of package keyspace.
//  5. Blocked reads of the keys that it wrote are served. If it blocks itself, it waits (blocking.go).
//  6. Acknowledgements that the region's settings demand are awaited, outside the gate. On the
//     primary, the replies of a pipeline wait for one commit.
//
// A client that has to wait leaves its event loop for good, and so does one with a slow command. Only
// at the gate the loop itself waits, unless a slow script holds that.
//
// # Messages and invalidations
//
// They wait in a bounded queue per client (push.go) and are written when no request of that
// client is being answered. A client receives a reply before the invalidation of the key
// that it read, so it never caches a value for good that was stale when it arrived.
//
// Invalidations come from the events of the regions, which also report changes by peers. If events
// were missed, or a region has dropped its contents because of a gap, every tracking client gets
// a message that clears its cache.
//
// # What operators see
//
// A stopwatch (timing.go) measures each client's commands for INFO, SLOWLOG and LATENCY. MONITOR
// (monitor.go) costs a request one atomic load while no client uses it. Both show requests only as
// Command.Redacted returns them.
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
// per client (PushLimit for messages, OutputLimit for replies; see output.go), tracked keys
// (TrackedKeys), commands and bytes of a transaction, channels and prefixes. These limits shrink with the
// memory limit (limits.go), and a budget bounds the buffers of all clients together (budget.go).
//
// # Not protected against
//
// A client with write permission can read and change all mapped regions, list and close
// connections, and block others by a script for ScriptTime.
package resp
