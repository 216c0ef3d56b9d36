// SPDX-License-Identifier: Apache-2.0

// Package resp is the server for clients of the Redis protocol (RESP). It handles connections, login,
// command dispatch and transactions. docs/reference/redis.md describes the server for users.
//
// The server's other jobs have their own packages. They reach connections only through the interfaces
// that parts.go and restart.go implement:
//
//	pubsub   published messages, keyspace notifications and client-side caching
//	admin    settings, users, backups and imports
//	info     INFO
//	restart  passing clients to the next process
//
// All of them share package host, which holds the configuration and the data. acl.Table keeps the
// users in force, stats the measurements of commands, and eventloop waits for sockets.
//
// # Reading order
//
//   - server.go: the Server, and how it starts and stops.
//   - client.go: the state of one connection, and how replies are flushed.
//   - protocol_state.go: the part of that state which a request runs in, as a value that can be copied.
//   - requests.go: the cycle that reads, executes and answers requests.
//   - dispatch.go: the steps of a single command.
//   - ordered.go: how a write to a database gets to the primary.
//   - commit.go: how a reply waits for its commit, and what happens if a failover undoes the request.
//
// # Terms
//
// A turn is one cycle of a client: it executes the requests that have arrived and writes their
// replies. The command lock, in package keyspace, is held in shared mode by ordinary commands, and
// exclusively by transactions and scripts. The write permit allows a session to write to databases,
// and is available only on the primary. A bound request needs both the primary and the client's own
// host (ordered_bound.go).
//
// # How a request is executed
//
// An event loop (event_loop.go), or one goroutine per connection, reads requests, executes them and
// replies (requests.go). All requests that have arrived are executed before the replies are
// written, which makes pipelining cheap. dispatch.go takes each request through the following steps
// in order, guided by the flags in the command table:
//
//   - The request may be refused, queued for EXEC, or passed to package forward, which sends it to
//     the primary (ordered.go).
//     A replica first tries whether the request changes anything (ordered_attempt.go).
//   - Otherwise it waits until any CLIENT PAUSE is over and its regions are loaded (loading.go).
//   - Keys that are not in memory are fetched from tiers or peers, if the region's settings allow
//     it.
//   - The command runs under the command lock.
//   - Clients that are blocked on the keys it wrote are served. If the command itself blocks, it
//     waits here (blocking.go).
//   - The client waits, outside the command lock, for the acknowledgements that the region's
//     settings require. On the primary, all replies of a pipeline wait for a single commit. A read
//     that has seen an uncommitted write also waits for the commit. Until then the requests are held,
//     and those that a failover undoes are forwarded (commit.go).
//
// A client that has to wait, or that runs a slow command, temporarily leaves its event loop. The
// loop itself waits only for the command lock, and not even for that lock while a slow script holds
// it. A blocking pop leaves the loop only if it finds no item.
//
// # Messages and invalidations
//
// Pub/sub messages, cache invalidations and the lines of MONITOR wait in a bounded queue per client
// (pubsub.Queue). They are sent with the last replies of a turn, or between turns. A client receives the
// reply to a read before the invalidation of that key, so it never keeps a stale value cached permanently.
//
// # While a region loads
//
// EXEC waits for all regions of its transaction, and a -LOADING reply discards the transaction. If
// WATCH got -LOADING, the next EXEC fails. Once a command has been refused, the rest of its
// pipeline is refused without waiting again. A script that selects a database which is not loaded
// restarts once the database is loaded, together with any enclosing transaction. Blocked pops take
// no items. A node that is connected to the primary relays most commands there instead of waiting
// (ordered_relay.go).
//
// # Minor differences from Redis
//
//   - In a transaction, a subcommand's arguments are checked at EXEC, and PUBSUB counts only this
//     node. With Acks, -NOREPLICAS replaces the whole reply of EXEC.
//   - OBJECT IDLETIME takes reads on other hosts into account only as far as the eviction policy
//     needs them.
//   - RENAME, MOVE and SMOVE send the notification for the destination first, and XADD reports no
//     xtrim. In a replicated region, pipelined writes to one collection are sent as one change, for
//     which peers report one event.
//   - PFCOUNT does not store its estimate in the value, so it does not count as a write for WATCH
//     or for peers. While notifications are off, neither does a PFMERGE that leaves a dense
//     HyperLogLog unchanged. Peers are sent the whole HyperLogLog whenever an addition changes it:
//     about 32,000 times for the first 100,000 elements, and 60,000 times for the first million.
//   - A geo search without ASC, DESC or COUNT may list its results in a different order, and with
//     ANY it may choose different results. It also finds places at exactly 180° east. STOREDIST may
//     differ in the last digit.
//   - A sorted set stores a score of -0 as 0. LSET refuses every index beyond the list, and
//     BITFIELD saturates every number below its range to the minimum, even where Redis overflows.
//   - A stream consumer that receives nothing updates its idle and seen-time at most once a second,
//     so that polling causes few writes. Deliveries, claims and acknowledgements count as writes
//     for WATCH and tracking. A pending entry counts as 75 bytes plus the names of its group and
//     consumer. radix-tree-keys and radix-tree-nodes are estimates. A replicated or invalidated
//     region also refuses XINFO, XSETID, and copying a stream with consumer groups into the region.
//   - Each node removes expired hash fields itself, in a database according to the primary's clock.
//     It does so within 100 ms, or within a second if no other field had a TTL. The removal is
//     reported as hexpired and fails WATCH, and CLIENT PAUSE does not delay it. A field that is not
//     in memory expires without an event. The Go
//     and HTTP APIs do not show the TTLs of fields; if a hash is read and put back, its unchanged
//     fields keep their TTLs.
//
// # Large keys
//
// A copy or removal of more than 4,096 members is computed while other clients are served; only
// other edits of the same collection wait. However, all clients wait for it in a transaction or
// script, in a strict region, for LMPOP, ZMPOP and their blocking forms, and if a peer
// writes to the collection at the same time. EXPIRE, PERSIST and RENAME of a string send its value
// to peers. Partial changes to a long string are collected for 1 ms, plus 1 ms for each 128 KiB;
// with Acks, or when the string is not edited in place, each change copies the string. In a region
// with a disk, the first call of a SCAN builds an index of the keys in memory, which is freed after
// a minute without use.
//
// # Shutdown and restart
//
// The listeners are closed first. After Config.StopGrace no more requests are read. Requests that
// have been read are executed and answered, and blocked clients are released without an item. Each
// connection is then closed in a way that avoids a TCP reset (stop.go).
//
// At a restart, the connections stay open instead, and the next process resumes them (package restart).
//
// # Limits
//
// Package wire limits single requests. This package limits the number of clients (maxclients), the
// pending bytes per client (client-output-buffer-limit for messages, OutputLimit for replies; see
// output.go), tracked keys (tracking-table-max-keys), the commands and bytes of a transaction,
// channels and prefixes. These limits shrink with the memory limit (limits.go), and a budget bounds
// the buffers of all clients together (buffer_budget.go). A command that needs more memory reserves it
// with keyspace.Session.Reserve.
//
// # Not protected against
//
// A client with write permission can read and change all mapped regions, list and close
// connections, and block other clients with a script until the script is killed.
//
// # Corner cases between hosts
//
//   - If a client of this host has the address given to CLIENT KILL, other hosts are not asked.
//     Within a transaction, the counts returned by KILL and UNBLOCK cover only this host's clients.
//   - If a client disconnects while its host has no primary, an item that was popped for it is put
//     back.
//   - A clean stop of a host does not disconnect subscribers on other hosts. Neither does the crash
//     of a host whose messages never followed writes. The soft output limit and the class "normal"
//     are checked once a second.
//   - Idle times of stream consumers are measured by the clock of the node that answers.
//   - A request that uses both databases and regions of other modes runs on the primary, which is
//     sent the complete keys of the other regions. Writes to those keys are applied on the client's
//     host afterwards, and CLIENT and INFO within MULTI also run there. A script restarts, at most
//     100 times, when it uses keys of those regions that are not listed in KEYS. A pop that blocks
//     on keys of both kinds is retried every 50 ms.
//   - In a replicated region, a script or transaction restarts if a peer changes a key that it both
//     reads and writes. A compare-and-delete therefore does not remove a lock that arrived in the
//     meantime. A peer's change is notified as del or, depending on the type, as set, hset, sadd,
//     zadd, lset or xadd. Changes to a string of more than 32 KiB are batched, so later writes can
//     overtake them; WAIT sends them at once.
//   - Outside ordered regions, a script blocks only its own host, and must be killed there. Keys
//     that are not listed in KEYS are not looked up on peers, and other clients wait while they are
//     fetched from a tier. A key that only a tier can hold may expire during a script. SORT looks
//     up BY and GET keys only in memory.
//   - In regions that merge collections, each member counts 25 bytes more (33 in a sorted set, 41
//     in a list). List positions grow with repeated LINSERT at the same place, so the size limit is
//     reached after some 30,000 items.
//
// # Shares of the memory limit
//
//   - All clients together normally get 1/10. A request or a transaction may take 1/15, or more
//     while the host has working memory to spare. The loaded scripts, one client's unread replies,
//     and the data fetched for one reply may each take 1/20. Unread messages (not counting the
//     largest) and tracked keys may take 1/40.
//   - The writes of a transaction or script must fit in a command's working memory; see
//     keyspace.Session.WorkMemory.
//   - A client is closed if it leaves its buffers unused for 2 s while other clients wait for
//     memory, or if it holds the most memory when all clients together are 25 % over their budget.
//   - A backup first copies the keys to a temporary file, or to free memory if the disk is full or
//     stalls. It does not copy a string larger than 1/32 of the limit or 32 MiB, nor a collection
//     larger than a quarter of that size.
package resp
