// SPDX-License-Identifier: Apache-2.0

// Package replication keeps the databases of all hosts identical, by primary-backup replication.
// One host, the primary, runs all writes and appends their results to a log. The other hosts, the
// replicas, forward writes to the primary, apply its log, and answer reads from their own memory.
//
// This package decides where a write runs, and when a write or a read may be answered. It knows
// nothing about individual commands. It sees the mesh through [Config], [Peer] and [Link], and the
// rest of the node through [Host].
//
// # Terms
//
//   - The origin of a request is the host whose client sent the command. A member is any other node
//     that the mesh knows.
//   - A view is the cluster configuration that the hosts have agreed on: the hosts, the primary,
//     and the in-sync replicas. "In-sync hosts" are the primary and the in-sync replicas.
//   - An epoch is the period in which one process is the primary. Its number is the number of its
//     first view. A term is the part of an epoch in which the primary accepts writes; the primary
//     is then called active.
//   - A write is committed when all in-sync hosts have it. Only then is it acknowledged to the
//     client.
//   - A lease allows an in-sync host to answer reads locally for a short time. A host without a
//     lease relays its clients' commands to the primary.
//   - A group is a sequence of changes that every host applies atomically. A mark is a log record
//     that changes no key, such as the begin and the end of a group.
//   - A region holds the keys of one database. The command lock protects all regions: shared for a
//     single change, exclusive for a group.
//
// # The path of a write
//
//	origin                  primary                              other replicas
//	Submit ──request──▶     Handler, under the command lock
//	                        write files, send the log ──────▶    apply the log, write files
//	                        ◀────────────────────────────────    acknowledgement
//	done ◀──reply─────      when all but the origin have it ─▶   reads may return the write
//
// The reply carries a log position, and the origin delivers the reply once it has applied the log
// up to that position. The primary therefore need not wait for the origin's acknowledgement, and
// with two hosts a write takes one round trip from either host.
//
// With more hosts, the other replicas also acknowledge directly to the origin, which then takes the
// reply from the log. That takes three hops instead of four (peer_acks.go). A long value is not
// sent back to its origin: the log record refers to the request instead (replica/value_refs.go).
//
// # Reading order
//
//   - replicator.go: [Replicator], its components in dependency order, and the dispatch of messages.
//   - calls.go: how an origin sends a request, and delivers the reply.
//   - executor.go: how the primary queues and runs requests.
//   - commit.go: when a write may be acknowledged.
//   - follow.go: how a replica applies the log and acknowledges it.
//   - calls_failover.go: how a request that was in flight during a failover runs exactly once.
//   - reconcile.go: the periodic reconcile pass, which applies changes of the view.
//
// Related packages:
//
//	view        elects the primary, and decides on in-sync replicas and leases
//	ballot      runs the vote on one view
//	replica     stores the log, and streams it to a replica
//	partial     tracks the keys that light hosts cache, and their leases
//	transport   connects this package to the mesh
//	commands    forwards the writes of Go programs and of the HTTP API
//
// # Goroutines of a write
//
// A single request is handled by the goroutine that read it (executor.go). The origin's event loop
// sends the request. The primary's read loop runs it, writes the files, and sends the log and the
// reply in one packet. The origin's read loop applies the log, writes the files, answers the client
// and acknowledges.
//
// With a durable database, each host's read loop only starts a sync. The goroutine that writes the
// files sends the reply or the acknowledgement when the sync has finished (disk_sync.go).
//
// The executor goroutine takes over the primary's steps for bursts, for requests that find the
// command lock taken, and for jobs that did not arrive on a link.
//
// A watchdog checks twice per heartbeat interval for loops that are blocked in this work, and
// continues each of them in a new goroutine. A script that runs long enough to become a
// cmdlock.Hold triggers the same replacement immediately.
//
// # Views
//
// One goroutine runs the reconcile pass (reconcile.go). The pass steps the state machine of package
// view, stores the resulting record, and applies the result. Only then does it send heartbeats.
// Votes are sent once the record is on disk. A link to the primary is closed after Config.Silence
// without a frame. A silent host is suspected sooner, and loses its lease (down_after.go).
//
// A replica becomes in sync in two steps (primary_replicas.go). As soon as it keeps up with the log, new
// writes wait for it. Once it also has all earlier writes, the primary proposes a view that lists
// it as in sync. A replica that is not in sync, or is still loading its files (loading.go), relays
// its commands to the primary.
//
// # Light hosts
//
// A light host is not in the view's host list and does not follow the log (light.go). It relays
// commands to the primary, which grants it permission to cache the keys that it reads (light_grants.go).
// For commits, the directory of granted keys acts like one more replica. Its position is just
// before the first change to a key that a light host still caches.
//
// # Slow hosts and lost packets
//
// Each host measures how late its own timers fire. A failing disk or failing links count as a delay
// too. A link is failing if its heartbeats are late or if it loses many packets.
// In addition, the primary measures how long it waits for each replica and light
// host.
//
// A host is slow when either delay has averaged over 20 ms for two seconds. It stays slow for a
// probation period that grows with each relapse (slow_hosts.go). A slow host loses its role if another
// host is not slow and is four times as fast:
//
//   - A slow primary hands over (failover.go).
//   - A slow replica is dropped from the in-sync replicas.
//   - A slow light host gets no lease (light_grants.go).
//
// In each case the slow host then relays its commands. A wrong measurement can cost time, but
// cannot lose a write. The last replica is reported as slow only if it reports that itself, because
// the primary's waits do not show which of the two hosts is at fault.
//
// When an answer is 3 ms late, the waiting host sends probes. They make the kernel retransmit a
// lost packet immediately instead of after a timeout (probes.go). At 1 % loss, about one lost packet
// in fifty still waits for the timeout, which is 50 ms, or 200 ms before Linux 6.15.
//
// # Requests that lose their primary
//
// When the link to the primary breaks, the origin must find out which of its requests have run. For
// that purpose the end mark of each group contains the replies to the group's requests.
//
// The origin sends a barrier, which is a request that changes nothing, to the next primary. Once
// the barrier is answered, the origin has applied every surviving record of the old log. Each
// request then either appears in an end mark, or has had no effect and is sent again (calls_failover.go).
//
// A full sync skips end marks. So every host also keeps the outcomes until their origin confirms
// them, and the reply to the barrier includes them. A deposed primary learns from the
// view which of its own writes have survived (primary_deposed.go).
//
// The caller can withdraw a request that has had no effect, and does so when its client disconnects
// (Calls.Try and Calls.Block). The outcome of a Redis client's request remains unknown ("in doubt")
// only in these cases:
//
//   - No primary reports the outcome within 40 s. The request is then never sent again.
//   - The origin needs a full sync, and the primary has restarted or had a full sync too.
//   - No end mark contains the reply, because the reply exceeds 8 MiB, or depends on a remote
//     cache, on other regions or on a minimum number of replicas.
//   - The request ran on its own host, which was then deposed, and one of the following holds: a
//     takeover followed, the request used regions other than databases, or the new primary's log
//     ends among the writes that ran concurrently with it.
//
// # Disks
//
// An acknowledged write is in the files of all in-sync hosts. With appendfsync always, which is the
// default, all of them have also synced it (disk_sync.go). A host whose disk stalls or fails loses
// its role, and writes are refused if no disk works (disk_faults.go).
//
// With a weaker setting, a write is synced within a second, or when a client asks for it. In a cluster
// of several hosts, a primary without an in-sync replica syncs before it acknowledges
// (disk_sync.go).
//
// # Time
//
// Only the primary's clock decides when a key expires. The primary's heartbeats pair a time with a
// log index (log_time.go). Once a replica has applied the log up to that index, it removes the keys
// that had expired by that time.
//
// # Limits
//
//   - SCRIPT KILL reaches the other nodes (scripts.go), unless a script in a database of another
//     mode keeps a replica from reading its link.
//   - When the primary changes, the blocked clients of each other node keep their order, but the
//     order between nodes is arbitrary.
//   - A primary without a Redis listener hands over only to a host that has a listener and a vote.
//   - The same restriction applies to the handover after a comparison has found that the primary's
//     data differs from that on most hosts.
//   - If the disk or the network of a primary delays all writes by less than Host.AckTimeout
//     without losing packets, the host stays primary until an operator requests a failover.
//   - All databases of a node share one endpoint, which must both send and receive.
//
// # Messages
//
// The first byte of a message is its kind. Numbers are uvarints, and a text is a length followed by
// that many bytes.
//
//	1 state     JSON, see type heartbeat
//	2 request   id, epoch number of the primary, byte Service, payload up to the end
//	3 reply     id, byte status (0 done, 1 not run, 2 unsuited, 3 in doubt), position in the log, reply up to the end;
//	            with status 2, the reply "memory" means that the primary had no memory for the request
//	4 withdraw  id of a parked request
//	5 vote      JSON: the ID of a view, and a message of its ballot
//	6 subscribe JSON, see type subscribeRequest
//	7 offer     subscription, size of the data, committed index (optional): the receiver needs a full sync
//	8 ack       subscription, index, byte 1 if the sender's data is complete
//	9 peer ack  number and primary process of the epoch, index: from one replica to another
//	10 confirm  the last request id, then the delta-encoded ids whose outcomes the sender still needs
//	11 synced   epoch number, index: the answer to State.AsksSync
//	12 sum      id of a comparison, number of keys, uint64 hash, byte 1 if these are known
//	13 probe    a time on the sender's clock
//	14 pong     the time from the probe
//	15 partial  a message of package partial; only between members whose State has Light and Grants
//
// The payload of a barrier lists the requests whose outcomes it asks for. Each entry is an id, an
// epoch number, and a log index up to which the request is known not to have run. The reply has a
// byte (0 unknown, 1 not run, 2 answered, 3 reply lost) and a text for each entry.
//
// The first byte of a mark in the log is its kind:
//
//	1 begin     of a group
//	2 end       of a group; for each request: uint64 node of the origin, id, byte 1 if the reply is
//	            included or 2 if it is also delayed, text reply
//	3 note      text key, and the note up to the end (client_notes.go)
//	4 compare   uint64 process of the primary, id, the primary's time, region up to the end (compare.go)
//	5 position  a note of package backing
//
// # Locks
//
// The lock order is: the command lock, writeGroup.mu, core.mu, fileMarker.mu, and then the locks of
// the log and the mesh. Callbacks never run under writeGroup.mu or core.mu, but may run under the
// command lock.
//
// # Large writes and hosts that are short of memory
//
//   - A replica gets one extra second for each 16 MiB of a write, up to 20 s, before writes
//     continue without it. It reads no heartbeats while it applies one write to its memory, so that
//     step must take less than Config.Silence.
//   - While a full sync sends one large key, the concurrent writes must fit into the log plus a
//     quarter of the free memory. Otherwise the full sync starts over.
//   - A host checks its own memory before it allocates a large message (memory.go) or a
//     large write (follow.go).
//   - A host that joins or returns needs enough memory for the data, less an eighth of the keys
//     that have a TTL.
package replication
