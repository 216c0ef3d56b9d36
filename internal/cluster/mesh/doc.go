// SPDX-License-Identifier: Apache-2.0

// Package mesh is the protocol between the endpoints of a cluster: links that carry changes,
// heartbeats and link states (rows), and the members at their ends.
//
// Other protocols run on these links. Each registers its frames and subscribes to events (protocol.go), keeps its
// own state, and describes its frames itself: the packages repair, lease, survey and fetch, and replication/transport.
// Within this package the Roster has the members, the Dialer decides when to dial them, and the Supervisor
// when regions answer clients. Locks are taken in this order: Supervisor, Mesh, Dialer, Roster, Member, Link, Outbox.
//
// Two endpoints are joined by exactly one connection, whichever side dialled it. Each side
// writes its own stream of frames and does not wait for the other, except where a frame below
// is an answer.
//
// # Opening
//
// The dialler sends Magic and its hello. The listener answers with its hello (no Magic), or
// with a goaway that gives the reason, and closes. The listener adopts the link before it
// answers, so a dialler that reads a hello is linked. A connection without a complete hello is
// closed after OpenTimeout. At most maxHalfOpen connections may be in this state; beyond that
// the oldest is closed.
//
// To find out whether a member listens at an address, a dialler sends Config.Question on a
// separate connection. The listener answers with Magic, unencrypted and before any
// authentication, and closes the connection.
//
// The port is shared, and the first bytes of a connection choose its protocol. Anything else is closed, counted and logged.
//
//	LTR1         the mesh, unencrypted
//	0x1603       the mesh inside TLS 1.3; there LTR# of lateral join is answered with the number of keys, in 8 bytes
//	LTR?         the probe of lateral doctor --cluster; up to 256 KiB follow and are discarded
//	0xaced0005   JCS; for JCS 3 and 4 after a length
//
// The first frame on both sides is resume, which says how far the sender has read the other's
// log. All other frames follow in any order.
//
// # Frames
//
//	byte    type
//	uint32  length of the payload, big-endian; each type has a limit (frame.go)
//	bytes   payload
//
// Numbers are big-endian; uvarint is that of encoding/binary; text is its
// length (uvarint) and its bytes. Records are those of package changelog.
//
//	 1 hello     JSON: version, cluster, group, id, node, host, service, endpoint, pid, port, seat (of the listener: unique among open listeners), advertise,
//	             local (the sender's address on this connection), spoke (spoke.go), receive (wants changes), messages (supports them), persists (keeps regions in files), rotates (see package rotation), dial (number of the dial, 0 from a listener), now (ms), synced (that is a primary's time), age (ms since the process began), regions,
//	             settings (database map, modes, limits and Acks with their lines, which the receiver compares with its own: settings.go), in_force (modes.go),
//	             silent (from version 9: id → ms since which that member has had no link with the sender),
//	             order (its order.State, if it may have ordered regions; such a region has the mode replicate, and ordered)
//	 2 resume    byte (1: the sender has followed your log before), uint64 number of the last change of it that was applied
//	 3 names     uvarint n; texts: the regions numbered n, n+1, … in the sender's log
//	 4 changes   uint64 number of the first; records. Without a record: the receiver's position in the log
//	 5 ack       uint64 number of the last change applied; cumulative
//	 6 beat      uint64 the sender's clock (ns); uint64 the clock in the last beat received, 0 if none; uint64 ns since that arrived;
//	             from version 9, between nodes with an order: int64 ns by which that clock is ahead of its machine's
//	 7 row       JSON, what changed: up (members that the sender is linked with, and where to dial them), ids (likewise, base64 of 8 bytes each), gone (ids), down (id or address → reason, "": no longer), whole (replaces everything sent before), who (as ids: requests the up entries of these members)
//	 8 gap       uint64 number of the next change; changes before it that the receiver has not read are lost
//	20 goaway    JSON: reason, leaving (the node shuts down), unread (… with changes that the receiver has not acknowledged: a gap), duplicate (another link is kept),
//	             ended (from version 8: ids of members that have ended, 8 bytes each), exits (from version 9: a shutdown, not a rejoin)
//	21 shares    JSON: regions created since the hello, each with name and mode; mode exact: that region's group is in force now (modes.go)
//	36 message   text channel; text message: for subscribed clients of the receiver; only to peers with messages in their hello
//	37 reckon    (uint64 id, byte standing, byte 1: it receives) of each member that the sender counts, itself included
//	38 front     uint64 time up to which all writes of the sender have been sent to the receiver, 0: unchanged; uint64 the sender's F;
//	             uint64 time up to which everything is replicated to all members that the sender counts
//	39 replay    uint64 next: the whole log follows; up to that change the receiver applies only removals, and only in invalidated regions
//	42 exact     part of a message of an exact region, only to peers whose hello names it (exact.go)
//	43 fragment  the next bytes of the ordered lane, which are frames again
//	44 priority  uint64 number in the log up to which the sender has read ahead; (text region, record) …: the small changes of session regions among these
//	45 priority-ack  uint64 number of the last priority frame applied
//	46 loaded    JSON: regions of which the sender has a full copy, each with name and empty; adds to the earlier ones
//	47 health    JSON, see type report: excluded, overruled, others, paused, deaf, stopping, ask, confirmed, ping, pong, copied, memory (limit, pressure, overflowed)
//	48 order     a message of package order; only to peers with order in their hello
//	49 stable    uint64 number of the last change that all members have which answer reads; all bits set: keep nothing for a relay
//	50 relay     uint64 id of a lost primary; uvarint n; n texts: the regions of its log, if not sent before; uint64 number of the first; its records
//	52 log       a frame of package replication/replica
//	56 lifeline  JSON: from, to (ids), dial (of their link), port; in place of the hello on a second, idle connection (lifeline.go)
//	70 settings  byte 1 if the receiver may have missed them; entries of package shared; only to peers with order in their hello
//	71 confirm   uvarint number of a request to store the settings
//	72 stored    that number; what has failed, up to the end
//	73 in-force  JSON: value and source of the settings that should be equal on all hosts
//	69 uses      text region; (text key, byte counter of LFU) …: reads, for the choice of victims
//
// Limits (Frame.Limit) are checked before anything is allocated. A host,
// service or endpoint has at most 255 printable bytes, and a log refers to at most 4,096
// regions. A frame of an unknown type, over its limit, or truncated within a field ends the
// link.
//
// # Duplicate links
//
// Both ends may dial at once. Of two links the one dialled by the smaller id is kept; of two
// dialled by the same side, the one with the larger dial number (prefer). Both ends compute
// this from the two hellos, so they reach the same result without negotiating. A dial with the
// number 0 only finds out which member answers; a listener that has a link with the dialler refuses it.
//
// There are never two links: an end holds one link per peer, and adopts a second only after
// the first has ended and its last frame is applied. There is never none for long: an end
// gives up a link only for a preferred one whose hello it has; the listener adopts before it
// answers, so what the dialler then adopts has not been refused; and a link whose other end is
// gone ends after LinkTimeout, while the end without a link keeps dialling. To make duplicates
// rare, the larger id leaves the first dial to the smaller one for DialGrace. DialGrace is
// extended by 4 ms for each peer beyond 8, and the smaller id spreads its dials over half of
// the extension.
//
// # The log: resume, changes, ack, gap
//
// A node's own changes are numbered from 1 (package changelog). After resume a link sends all
// changes from the next number on, in order. A receiver skips those that it has (a number at
// or below its last) and ends a link that leaves a hole. So each change is applied once, in
// the order of its writer, whatever happens to links. Received changes are never forwarded.
//
// A gap is sent in place of changes that fell off the log, before the resume or because the
// link is too slow. The receiver then counts everything up to it as read, empties its
// invalidated regions, because a removal may have been missed, and requests a sync of the
// replicated ones. The same follows, without a frame, when discovery drops a peer that had a
// link and did not shut down cleanly. A node that this one has never met gets a log of up to 1
// MiB from its first change on, after a replay, and a gap if the log is longer. It takes no
// values from a replay: they may have been removed by another member since, and must not come
// back from a log. A round of syncs brings the current elements.
//
// An ack is cumulative, so one that follows a gap covers changes that were never sent: the
// sender remembers the gap and counts none of these as acknowledged.
//
// A node that does not receive (hello) is sent no changes and no gap.
//
// # Lanes
//
// Frames of version 8. Changes, syncs, leases, the frontier, published messages and all large
// frames keep their order among each other. More than 128 KiB of them at once are cut into
// fragments, between which the other frames pass (fragment.go). Changes of session regions pass
// too, in priority frames; in their place in the log a record of length 0 follows (priority.go).
//
// # Loading, health, handover
//
// Frames of version 8. A replicated region answers clients once it has been compared with its
// peers, has been announced as loaded, and the peers have confirmed that their writes wait for it
// (ready.go). A peer that does not keep up is excluded from that wait, is told so, and holds its
// clients back (exclude.go); so does a node that has stood still (pause.go). A node that stops says
// so, and waits for a loaded peer that does not (handover.go). One goroutine, the supervisor, draws
// these conclusions and keeps each peer's report current (supervise.go).
//
// Two hosts that lag only with each other, and keep up with a third, may both go on as if their link were
// down; until that is clear, after about a second, one of them holds its clients. A host that knew itself
// to be the sick one, and then loses all links, holds them for LinkTimeout. Where Java nodes are spoken
// to, an address that accepts a connection and is silent for 2.3 s counts as one of them, and delays no
// start further.
//
// # Membership
//
// A member is one run of a process, not an address: members may share an address (NAT, load balancer) or
// pass it on. Configured addresses are dialled again every 10 s, in case they lead to further members.
//
// A member leaves by a clean shutdown, by lateral forget, or when its successor connects. A successor has
// the same port in the same network namespace, or the same host and service name while the old addresses
// refuse connections or lead elsewhere. A crashed node without a listener (Receive=false) has no
// recognizable successor.
//
// Light hosts whose regions are all ordered are spokes: each links with all other members, but not with the other
// spokes, and is a member only while it has a link (spoke.go).
//
// A live member that was removed by mistake rejoins by itself. It keeps its unreplicated writes and
// clears its invalidated regions. Invalidations that it made in between are lost.
//
// # Ordered regions
//
// Frames of version 8, which package replication/transport registers. It is the Layer of the mesh, and gets the
// log of each member as a Stream. A removal without a version is a mark, not a change. Changes of ordered
// regions never travel in priority frames. All that ends with a node's first view, when these regions get a log
// of their own (release.go). ended.go has the proofs that the process of such a node has ended.
//
// # The end of a process
//
// Of two hosts, one takes over at once only if the primary's process has provably ended. A reset or a refused
// connection is no proof, since a firewall sends the same. These are:
//
//   - The process has said goodbye at its shutdown.
//   - Another process links from the same address and listening socket.
//   - Its kernel has closed the lifeline, the link has ended too, and a new connection is refused or reaches another process.
//
// The lifeline is a second, idle connection to the same port, between nodes with ordered regions. A live process writes
// a byte before it closes it. There is none through a proxy, or a NAT that changes source ports. A crash then counts as
// silence until the process is restarted, and so does that of a container whose address disappears with it.
//
// # Heartbeat, skew, rows
//
// Each side sends a beat every Heartbeat, or already after half of that if it sends another
// frame anyway. A link on which nothing arrives for LinkTimeout is dead. The echo in a beat
// gives the round-trip time, and so the clock skew to within half of it.
//
// Each side sends its whole row when the link comes up, and afterwards the differences,
// collected for 10 ms plus 2 ms per link. A node with the rows of all members has the whole
// matrix (package verdict). Members also learn of each other from rows; loopback addresses are sent
// only to peers on the same host.
//
// From version 5 on, rows name members by id only. A node that does not know from discovery
// where to dial one asks the peer that named it (who), and asks another such peer every 5 s
// until it has a link with that member. While N nodes form a mesh, each of them so receives
// N×N×11 bytes instead of N×N×250.
//
// # Memory
//
// A removal with an even hash is the notice of an eviction (package region). The health frame has
// the sender's memory limit and its region.Pressure, by which peers refuse writes that it would
// have no room for. A node that has no room for a change or an element ends the link, with the
// reason, and does not acknowledge it.
//
// # Frontier
//
// With each beat a node sends how far its writes have been sent (front),
// up to which time it has the writes of all others (F), and up to which time all others have
// everything; and, when that has changed, the set of members that it counts (reckon). From
// this each node learns up to which version time every member has every change, and purges
// older tombstones; converge.Frontier has the rules. F is queued behind everything that was
// read from memory before F was computed, and reads in progress for a sync or a get hold it
// back. A member's process is known to have ended if it sent a goodbye, or if its successor
// proves it (dropReplaced); its id is refused from then on.
//
// # Goodbye
//
// A node that shuts down stops accepting, waits up to a second for its peers to acknowledge
// its log, sends a goaway and closes its half of the connection; the peer reads up to the
// goaway and closes. Frames after a goaway are not read.
//
// # Authentication
//
// With Config.Guard a connection is TLS from its first byte, and everything above runs inside
// it. Connections that open in any other way are refused with an unencrypted goaway that names
// no member, unless Config.AllowPlain is set. The number of handshakes is limited per address, and in total for addresses that
// have never authenticated (handshakes.go); beyond the limits the answer is an alert
// (access_denied), without any cryptographic work. Without a guard, every client that reaches
// the port and knows the cluster's name is a member; only the memory and the log lines that
// one connection can cause are bounded.
//
// A peer with the secret may still be a witness or a removed host. roles.go says what it is refused.
//
// # Compatibility
//
// Frame types and JSON fields are only ever added, and unknown fields are ignored. A frame
// type that OldestVersion lacks is sent only to peers whose hello has a version that
// includes it. The version rises with every such addition.
//
// Version 7 has collections, and version 8 all that the sections above assign to it, the settings in the
// hello, and lifetimes of fields and consumer groups, which are withheld from peers with a lower version
// (compat.go). Ordered regions link only from version 9 on (compat_ordered.go).
//
// # Example
//
// A node (>) dials another (<), which removed "old" before they met. Rows, beats, the
// frontier, loaded and health are left out.
//
//	> 4c 54 52 31                    "LTR1"
//	> 01 00 00 00 de                 hello
//	  {"version":9,"cluster":"default","id":"0000000000000001","node":"0000000000000100",
//	  "host":"h1","service":"admindaemon","endpoint":"LTCP","pid":9,"port":57461,
//	  "receive":true,"dial":1,"now":946684800000,"age":1,"regions":[]}
//	< 01 00 00 01 6e                 hello
//	  {"version":9,"cluster":"default","group":"224.0.0.1:6780","id":"0000000000000002",
//	  "node":"0000000000000200","host":"h2","service":"groupware","endpoint":"LTCP","pid":7,"port":32768,
//	  "seat":"memnet 10.0.0.2:32768","local":"10.0.0.2",
//	  "receive":true,"dial":0,"now":946684800000,"age":1,"regions":[{"name":"User","mode":"invalidate"},
//	  {"name":"State","mode":"replicate"}]}
//	< 02 00 00 00 09                 resume
//	  00 00 00 00 00 00 00 00 00     never met, nothing read
//	> 02 00 00 00 09                 resume
//	  00 00 00 00 00 00 00 00 00     likewise
//	< 27 00 00 00 08                 replay
//	  00 00 00 00 00 00 00 02        the only change follows
//	< 03 00 00 00 06                 names
//	  00 04 55 73 65 72              from number 0 on: "User"
//	< 04 00 00 00 18                 changes
//	  00 00 00 00 00 00 00 01        from number 1 on
//	  0f 05 00                       15 bytes follow: a removal, no flags
//	  00 dc 6a cf ac 00 00 00        at 2000-01-01T00:00:00Z, first of that millisecond
//	  00 03 6f 6c 64                 region 0, key "old"
//	> 05 00 00 00 08                 ack
//	  00 00 00 00 00 00 00 01        number 1 is applied
package mesh
