// SPDX-License-Identifier: Apache-2.0

// Package replication gives the writes of ordered regions one history. One member, the primary, runs them
// all; the others forward theirs to it, and read their own copies. This package decides where a write
// runs, and when a write or a read may be answered. It knows the mesh as Config, Peer and Link, the
// node as Host, and no command.
//
//	origin                  primary                              other copies
//	Submit ──request──▶     Handler, under the gate
//	                        files, then the log ────────────▶    applied under the gate; files
//	                        ◀────────────────────────────────    acknowledgement
//	done ◀──reply─────      when all but the origin have it ─▶   reads may show it
//
// The origin delivers a reply when it has applied the log up to the reply's position. So with two
// members a write takes one round trip on either. With more, the other copies acknowledge to the origin too, which
// then takes the reply from the log: three hops in place of four (peer_acks.go). The log returns a long value to
// its origin as a reference to the request (replica/echo.go).
//
// The fields of [Replicator] are its parts, in the order in which they build on each other. These packages are below it:
//
//	view       the primary, the current copies, and their leases
//	ballot     the agreement on one view
//	replica    the log, and its way to another copy
//	partial    the keys that light hosts hold, and their leases
//	fork       what is kept of a history that has given way
//	transport  the mesh: frames, members and links
//	redis      the commands of Redis clients
//	commands   the writes of Go programs and of the HTTP API
//
// # Goroutines of a write
//
// A lone request stays in the goroutine that has read it (inline.go). The origin's event loop sends it. The primary's read
// loop runs it, writes the files, and sends log and reply in one packet. The origin's read loop applies that, writes the
// files, answers the client and acknowledges. The executor's goroutine runs the same steps for a burst, for requests
// that meet a locked gate, and for the jobs that no link has brought.
//
// A watchdog looks twice in each period of the heartbeats, and gives every loop that is at such work to a new goroutine. A
// script that becomes a cmdlock.Hold does that at once.
//
// # Views
//
// One goroutine reviews the state: it steps the rules, stores their record, puts the result in force,
// and only then sends heartbeats, and votes once the record is on disk (review.go). A link with the primary
// ends after Config.Silence without a frame, which is also the length of a lease.
//
// Writes wait for a follower from when it keeps up, and it is proposed as current once it has all earlier
// ones (copies.go). One that is not current, or still reads its files (loading.go), has its commands run by the primary.
//
// # Light hosts
//
// A light host is in no list and follows no log (light.go). It relays every command, and the primary grants it the keys that
// it has read (grants.go). For a commit the directory of those keys counts as one more copy, which has the log up to the
// first change of a key that is still held.
//
// # Slow hosts and lost packets
//
// Each host measures how late its own timers fire, and counts a failing disk and failing links as such a delay (stalls.go).
// A link fails if its heartbeats are late or if it loses many packets (packet_loss.go).
// The primary measures how long it waits for each follower and light host. A host is slow when either has averaged over
// 20 ms for two seconds, and stays so for a probation that grows with each relapse (pace.go). It then gives way to a host
// that is not slow and four times as fast: a primary hands over (failover.go), a copy is left out (slow_copies.go), and a
// light host gets no lease (grants.go). Each of them relays. A wrong measurement costs time, and never a write.
//
// The last copy is reported as slow only if it says so itself: its waits do not show which end is at fault.
//
// An answer that is 3 ms late is followed by probes, which make the kernel repeat a lost packet at once instead of
// after 200 ms (probes.go). At 1 % loss, about one lost packet in fifty still takes that long.
//
// # Requests that lose their primary
//
// The end mark of a group has the replies of its requests. An origin that has lost its link sends a
// barrier to the next primary. When that is answered, the origin has all of the old log that counts:
// a request has either left its mark, or had no effect and is sent again (calls.go). A refill brings no
// marks, so every copy keeps the outcomes until their origin confirms them, and the reply to the barrier has
// them too (outcomes.go). A deposed primary learns from the view which of its own writes count (deposed.go).
//
// A request that has had no effect belongs to its caller, which withdraws it when its client has gone (Try and Block).
// One of a Redis client that may have run waits as long as it takes. It stays in doubt only in these cases:
//
//   - Its origin is refilled, and the primary has restarted or been refilled too.
//   - No mark has its reply: that exceeds 8 MiB, or depends on a remote cache, on other regions or on a minimum of replicas.
//   - It ran on its own host, which was deposed, and a takeover has followed, or it has used more than
//     ordered regions, or the successor's log ends among the writes that ran beside it.
//
// # Disks
//
// An answered write is in the files of all current copies, and is synced within a second. SyncAlways has it synced
// before it is answered, and AwaitSynced when a client asks (syncs.go). A primary of several hosts also syncs before it
// acknowledges while it has no in-sync replica (sole_copy.go).
//
// # Time
//
// Only the primary's clock ends a lifetime. Its heartbeats place that clock in its log (logtime.go), and a
// follower removes what had expired by the last such place that it has applied.
//
// # Limits
//
//   - SCRIPT KILL reaches the other nodes (scripts.go), unless a
//     script in a database of another mode keeps a follower from reading its link.
//   - When the primary changes, the blocked clients of each other node keep their order, but the nodes
//     come in any order.
//   - A primary without a Redis listener hands over only to a host that has one and a vote.
//   - The same holds for the handover after a comparison has found the primary to differ from most copies.
//   - If the disk or the network of a primary delays all writes by less than Host.AckTimeout without losing packets, it keeps
//     the role until a Failover.
//   - All ordered regions of a node share one endpoint, which must send and receive.
//   - A node with Mode=replicate replicates the region but writes on its own, as does a Java node. For the
//     first, lateral mesh reports that there is no single order.
//
// # Messages
//
// A message begins with its kind. Numbers are uvarints, and a text is its length and its bytes.
//
//	1 state     JSON, see type heartbeat
//	2 request   id, claim of the primary, byte Service, payload up to the end
//	3 reply     id, byte status (0 done, 1 not run, 2 unsuited, 3 in doubt), position in the log, reply up to the end;
//	            with status 2, the reply "memory" says that the primary had no memory for the request
//	4 withdraw  id of a request that is parked
//	5 vote      JSON: the view, and a message of its ballot
//	6 subscribe JSON, see type subscribe
//	7 offer     subscription, size of the data, committed index (optional): the log does not continue the receiver's copy
//	8 ack       subscription, index, byte 1 if the copy is whole
//	9 peer ack  first view and process of the epoch, index: from one follower to another
//	10 confirm  the last id of a request, and the distances between the ids that still need their outcomes
//	11 synced   first view of the epoch, index: the answer to State.AsksSync
//	12 sum      id of a comparison, keys, uint64 hash, byte 1 if they are known
//	13 probe    a time of the sender's
//	14 echo     that of a probe
//	15 partial  a message of package partial; only between members whose State has Light and Grants
//
// A barrier's payload has id, claim and an index for each request whose outcome it asks for: that has not run
// up to the index. Its reply has for each a byte (0 unknown, 1 not run, 2 answered, 3 reply lost) and a text.
//
// A mark in the log is 1 (begin), or 2 (end) and for each request: uint64 node of the origin, id, byte
// 1 if the reply is included or 2 if it is also delayed, text reply; or 3 (note), text key, and the note up to the end (notes.go); or
// 4 (compare), uint64 process of the primary, id, its time, and the region up to the end (compare.go); or 5 (position)
// and a note of package backing, which 173fc03f ignores.
//
// # Locks
//
// The gate comes first, then group.mu, core.mu, marker.mu, and those of the log and the mesh. Callbacks run
// under neither group.mu nor core.mu, but may run under the gate.
//
// # Large writes and full hosts
//
//   - A copy gets a second for each 16 MiB of a write, up to 20 s, before writes go on without it. It reads no
//     heartbeat while it applies one write to its memory, so that part has to take less than Config.Silence.
//   - While a new host is sent one large key, the writes of that time must fit the log and a quarter of the free
//     room, or its copy begins again.
//   - A host checks its own memory before it allocates a large message (large_messages.go) or write (follow_memory.go).
//   - A host that joins or returns must have room for the data, less an eighth of the keys with a TTL.
package replication
