// SPDX-License-Identifier: Apache-2.0

// Package order gives the writes of ordered regions one order. One member, the primary, runs them
// all; the others forward theirs to it, and read their own copies. The data travels as in any
// replicated region, by the primary's change log. This package decides only where a write runs, and
// when it may be answered. It knows the mesh as Config, Peer and Link, and no command.
//
//	origin                  primary                              other members
//	Submit ──request──▶     Handler, under the gate
//	                        log: begin, changes, end ───────▶    applied at once, under the gate
//	                        ◀────────────────────────────────    acknowledgement
//	done ◀──reply─────      when all but the origin have it
//
// The origin delivers a reply when it has applied the log up to the reply's position. So with two
// members a write takes one round trip on either.
//
// The packages below this one connect it:
//
//	transport  the mesh: frames, members and links
//	stream     a primary's log, as another member applies it
//	redis      the commands of Redis clients
//	commands   the writes of Go programs and of the HTTP API
//	partition  the report of keys that two primaries have written
//
// # Election
//
// Each member sends its State to all others when it changes (election.go). A member without a
// primary follows one that claims the role, or claims it if it is the best candidate in sight, or
// if that one does not. A claimant acts when every linked member follows it, and all that serve
// clients have the logs of the earlier primaries. So of two linked members at most one acts. There is
// no quorum: members that have no link each go on, and when they meet, both stop until one has resigned.
//
// A primary resigns in favour of a fitter member, or of one that wants the role because the primary
// cannot run its request. It first waits for the writes under way (term.go), and then announces the
// end of its log.
//
// A link with a claimant ends after Config.Silence without a frame. A member without a link is given
// up at once if its process has ended, and otherwise after a quarter of that time, in which a link
// that merely broke comes back. If a dial has connected by then, the member gets as long as a silent one.
// Until then its followers and a claimant wait for it, and the primary waits for its acknowledgements,
// since it may still answer reads.
//
// A primary that was paused has given up no member, so its writes under way still wait. They end in doubt when
// a member returns that has gone on under a later primary without them. Their changes merge as after a
// partition.
//
// # Recovery
//
// Survivors may have read a lost primary's log to different positions, which they announce. One that
// is ahead relays the rest (recovery.go). If it no longer has that, the other holds its clients back
// and compares its regions. The same helps a member that has lost its link with a primary that resigns.
//
// The end mark of a group has the replies of its requests. An origin that has lost its link sends a
// barrier to the next primary. When that is answered, the origin has all of the old log that any
// member has: a request has either left its mark, or had no effect and is sent again (calls.go). A
// comparison brings no marks, so after one the requests are in doubt.
//
// # Time
//
// Only the primary's clock ends a lifetime. Its heartbeats place that clock in its log (logtime.go), and a
// follower removes what had expired by the last such place that it has applied.
//
// # Limits
//
//   - A request that cannot be forwarded makes its own node the primary: one that also needs a region of
//     another mode or its connection (such as INFO in MULTI, or a script whose result the client caches),
//     one that waits for a remote tier, one from a node with another map of databases, and one of more
//     than 16 MiB.
//   - SCRIPT LOAD and CLIENT PAUSE concern one node. SCRIPT KILL reaches the others (scripts.go), unless a
//     script in a database of another mode keeps a follower from reading its link.
//     PUBLISH in a forwarded transaction or script answers with the number of subscribers on
//     the primary.
//   - If the primary is lost while a node is loading or left out, reads may wait, and the outcome of
//     writes under way may be unknown. A slow primary may hold a node's reads back briefly. A node that
//     starts takes the role only when it is loaded.
//   - When the primary changes, the blocked clients of each other node keep their order, but the nodes
//     come in any order.
//   - All ordered regions of a node share one endpoint, which must send and receive.
//   - A node with protocol 7 or less, or with Mode=replicate, replicates the region but writes on its
//     own, as does a Java node. For the first two, lateral mesh reports that there is no single order.
//
// # Messages
//
// A message begins with its kind. Numbers are uvarints, and a text is its length and its bytes.
//
//	1 state     JSON of State, and of a primary its Tick; a claimant and its peers repeat it as a heartbeat
//	2 request   id, claim of the primary, byte Service, payload up to the end
//	3 reply     id, byte status (0 done, 1 not run, 2 unsuited, 3 in doubt), position in the log, reply up to the end
//	4 withdraw  id of a request that is parked
//
// A mark in the log is 1 (begin), or 2 (end) and for each request: uint64 node of the origin, id, byte
// 1 if the reply is included, text reply; or 3 (note), text key, and the note up to the end (notes.go).
//
// # Locks
//
// The lock of a stream comes first, then the gate, group.mu, Order.mu, and the locks of the mesh. Callbacks run
// under neither group.mu nor Order.mu, but may run under the gate.
package order
