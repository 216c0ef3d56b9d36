// SPDX-License-Identifier: Apache-2.0

// Package resp serves clients of the Redis protocol: connections, login, dispatch, transactions,
// pub/sub, client-side caching and INFO. docs/reference/redis.md describes it for users.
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
//     primary, the replies of a pipeline wait for one commit. So does a read that has seen a write under way.
//
// A client that has to wait leaves its event loop for a while, and so does one with a slow command. Only
// at the gate the loop itself waits, unless a slow script holds that.
//
// # Messages and invalidations
//
// They wait in a bounded queue per client (push.go) and leave with the last replies of a turn, or between
// turns. A client receives a reply before the invalidation of the key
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
// A command's time includes the round trip to the primary or leader, and the wait for Acks or a storage
// tier. It excludes the time in which the client is blocked, paused or waits for another client, and the
// primary's wait for the other nodes. Pipelined repetitions of a fast command are timed together and
// share that time equally, because the clock costs a fifth of such a command. So do commands that are
// sent to another node together. If such a group is slow, the log names its first command that is not
// fast, or else its last. With a threshold below 1,000 µs each command that runs on this node is timed
// alone. The slow log takes at most 4 MiB, and MONITOR cuts a request after 64 KiB.
//
// In INFO, avg_ttl is estimated from 200 keys, and keyspace_hits and keyspace_misses count no writes.
// Subcommands count under their command, and the commands of a script under EVAL.
//
// # While a region loads
//
// EXEC waits for all regions of its transaction, and -LOADING discards it; after a WATCH that got
// -LOADING, the next EXEC fails. The rest of a pipeline is refused without a further wait. A script that
// selects a database which is not loaded starts again when it is, with its transaction.
// Blocked pops take nothing. A node that is linked with the primary relays most commands instead (ordered_relay.go).
//
// # Finer differences from Redis
//
//   - In a transaction, a subcommand's arguments are checked at EXEC, and PUBSUB counts only this node.
//     With Acks, -NOREPLICAS replaces the whole reply of EXEC.
//   - OBJECT IDLETIME counts the reads on other hosts only as far as the eviction policy needs them.
//   - RENAME, MOVE and SMOVE notify of the destination first, and XADD reports no xtrim. In a replicated
//     region, pipelined writes to one collection travel as one change, for which peers report one event.
//   - PFCOUNT does not store its estimate in the value, so it is no write for WATCH or for peers. Nor is
//     a PFMERGE that leaves a dense HyperLogLog as it is, while notifications are off. Peers are sent a
//     whole HyperLogLog whenever an addition changes it: about 32,000 times for the first 100,000
//     elements, and 60,000 times for the first million.
//   - A search of places without ASC, DESC or COUNT may list them in another order, and with ANY choose
//     others. It also finds places at exactly 180° east. STOREDIST may differ in the last digit.
//   - A sorted set holds a score of -0 as 0. LSET refuses every index beyond the list, and BITFIELD saturates every
//     number below its range to the minimum, also where Redis overflows.
//   - A consumer that gets nothing renews its idle and seen-time at most once a second, so that polling
//     causes few writes. Deliveries, claims and acknowledgements are writes for WATCH and tracking. A
//     pending entry counts 75 bytes and the names of its group and its consumer. radix-tree-keys and
//     radix-tree-nodes are estimates. A replicated or invalidated region refuses XINFO and XSETID too,
//     and a stream with groups that is copied into it.
//   - Each node removes an expired field itself, in an ordered region by the primary's clock:
//     within 100 ms, or a second if no other field
//     had a lifetime. That is reported as hexpired and fails WATCH, and CLIENT PAUSE does not delay it. A
//     field outside memory expires without an event. An exact region uses the group's clock, and takes
//     absolute times as times on it while that is within 250 ms of the host's. Go and HTTP show no
//     lifetimes of fields; a hash that is read and put back keeps those of the fields that have not
//     changed.
//
// # Large keys
//
// A copy or removal of more than 4,096 members is computed while other clients are served; only other
// edits of that collection wait. All clients wait for it in a transaction or script, in an exact or
// strict region, for LMPOP, ZMPOP and their blocking forms, and if a peer writes to the collection at the
// same time. EXPIRE, PERSIST and RENAME of a string send peers its value. Changes of parts of a long
// string are gathered for 1 ms, and another for each 128 KiB; with Acks, and off the in-place path, each
// of them copies the string. In a region with a disk, the first call of a SCAN builds an index of the
// keys in memory, which is freed when it has been unused for a minute.
//
// # The stop
//
// The listeners are closed first. After Config.StopGrace no more requests are read; those that have
// been read are carried out and answered, and blocked clients are released without an item. Each
// connection is then closed in a way that does not reset it (stop.go).
//
// At a restart the clients are parked instead (park.go), and the next process resumes them (resume.go). Package
// handover has the state that passes between the two.
//
// # Limits
//
// Package wire limits single requests. Here are limited: clients (maxclients), pending bytes
// per client (client-output-buffer-limit for messages, OutputLimit for replies; see output.go), tracked keys
// (tracking-table-max-keys), commands and bytes of a transaction, channels and prefixes. These limits shrink with the
// memory limit (limits.go), and a budget bounds the buffers of all clients together (budget.go). A command that
// needs more claims it (keyspace.Session.Claim).
//
// # Not protected against
//
// A client with write permission can read and change all mapped regions, list and close
// connections, and block others by a script until that is killed.
//
// # Corner cases between hosts
//
//   - CLIENT KILL by an address that a client of this host has means that client. Within a transaction, KILL and
//     UNBLOCK count only this host's clients.
//   - If a blocked client hangs up while its host has no primary, an item that was popped for it is put back.
//   - A host that stops cleanly disconnects no subscriber of another, nor does the crash of one that has published
//     only without writes. The soft output limit and the class normal are checked once a second.
//   - Idle times of consumers are measured by the clock of the node that answers.
//   - A request that also uses regions outside the order runs on the primary, which is sent their keys whole. Their
//     writes are made on the client's host afterwards, where CLIENT and INFO within MULTI run too. A script starts
//     again when it finds such keys that KEYS does not name, at most 100 times. A pop that blocks on keys of both
//     kinds is tried every 50 ms.
//   - In a replicated region a script or transaction starts again if a peer changes a key that it has read and
//     writes, so a compare-and-delete spares a lock that arrived meanwhile. A peer's change is notified as del or,
//     by type, as set, hset, sadd, zadd, lset or xadd. Changes to a string of more than 32 KiB are gathered, so
//     later writes can overtake them; WAIT sends them at once.
//   - Outside ordered regions a script holds up only its own host, and is killed there. Keys that KEYS does not
//     name are not looked up on peers, and other clients wait while a tier is asked for them. A key that only a
//     tier can hold may expire within a script. SORT looks up BY and GET keys in memory only.
//   - Where collections merge, a member counts 25 bytes more (sorted set 33, list 41). Positions in a list grow
//     with repeated LINSERT at one place, which reaches the size limit after some 30,000 items.
//
// # Shares of the memory limit
//
//   - A request may have 1/30. A transaction, a reply, a Lua string, the loaded scripts and one client's unread replies
//     may each have 1/20. Unread messages, beside the largest, and tracked keys may have 1/40.
//   - The writes of a transaction or script may hold 1/10, and a quarter of the room that data has left.
//   - A client is closed if it leaves its buffers unused for 2 s while others wait, or if it holds the most when
//     all clients together are 25 % over their budget.
//   - A backup first copies the keys to a temporary file, or to free memory if that disk is full or stalls. A
//     string above 1/32 of the limit or 32 MiB is not copied, nor is a collection above a quarter of that.
package resp
