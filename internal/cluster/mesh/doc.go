// SPDX-License-Identifier: Apache-2.0

// Package mesh implements the peer-to-peer protocol between the endpoints of a cluster. It keeps
// one TCP connection, called a link, to each other member, and uses the link to send changes,
// heartbeats and the state of its other links.
//
// Other protocols run on the same links: the packages supervisor, repair, lease, survey, fetch and
// replication/transport. Each registers its frame types, subscribes to events (protocol_registry.go), keeps
// its own state and documents its own frames.
//
// Within this package, the [MemberList] holds the members, and the [Dialer] decides when to dial them.
// Locks are taken in this order: Mesh, Dialer, MemberList, Member, Link, Outbox.
//
// # Reading order
//
//   - mesh.go defines Mesh and Config, and run.go starts the goroutines.
//   - dial.go and accept.go open a connection, from the dialling and the accepting side.
//   - link_lifecycle.go shows the life of a link; link_read.go and link_write.go are its two loops.
//   - log_stream.go sends the change log and applies the logs of peers.
//
// # Terms
//
//   - A member is one run of another endpoint, identified by a random ID. A peer is the member at
//     the other end of a link.
//   - A row lists the links of one member. The rows of all members form the link matrix.
//   - A goodbye is the goaway frame that a node sends when it shuts down or rejoins.
//   - A gap is a range of changes that was dropped from a log before a peer had read it.
//   - A sync round compares the replicated regions of two peers and repairs the differences.
//   - The frontier, F, is the version time up to which a node has the writes of all members.
//   - An ordered region is a database. Package replication replicates it through a primary.
//
// # Opening
//
// Two endpoints share exactly one link, whichever side dialled it. Each side writes its own stream
// of frames and does not wait for the other side, unless a frame is described as a reply.
//
// The dialler sends Magic and its hello. The listener replies with its hello (without Magic), or
// sends a goaway with the reason and closes the connection. The listener adopts the link before it
// replies, so a dialler that reads a hello knows that it was accepted. A connection without a
// complete hello is closed after OpenTimeout. At most maxHalfOpen connections may be waiting for a
// hello; beyond that, the oldest is closed.
//
// If the dialler's hello has repeats, and its time would set the listener's shared clock back, the
// listener first replies with a hello that has only again. The dialler then sends a new hello, whose
// delay the listener can measure (clock_skew.go).
//
// To find out whether a member listens at an address, a dialler sends Config.Question on a separate
// connection. The listener replies with Magic, unencrypted and before any authentication. If the
// dialler then sends "?", the listener adds its Fingerprint (dial_remembered.go).
//
// Several protocols share the port, and the first bytes of a connection select one. Any other
// connection is closed, counted and logged.
//
//	LTR1         the mesh, unencrypted
//	0x1603       the mesh inside TLS 1.3; there LTR# of lateral join is answered with the number of keys, in 8 bytes
//	LTR?         the probe of lateral doctor --cluster; up to 256 KiB follow and are discarded
//	0xaced0005   JCS; for JCS 3 and 4 after a length
//
// The first frame after the hello, on both sides, is resume, which reports how far the sender has
// read the receiver's log. All other frames follow in any order.
//
// # Frames
//
//	byte    type
//	uint32  length of the payload, big-endian; each type has a limit (frame.go)
//	bytes   payload
//
// Numbers are big-endian. A uvarint is encoded as in encoding/binary. A text is its length
// (uvarint) followed by its bytes. Records use the format of package changelog.
//
//	 1 hello     JSON: version, cluster, group, id, node, host, service, endpoint, pid, port, advertise, regions, and
//	             seat (the listener ID, unique among open listeners), local (the sender's address on this connection),
//	             spoke (the sender is a light peer, see member_light_peer.go), receive (it wants changes), messages (it supports message frames),
//	             persists (it stores regions in files), rotates (see package rotation), dial (sequence number of the dial, 0 from a listener),
//	             now (its clock, ms), synced (that clock shows a primary's time), age (ms since the process started),
//	             settings (database map, modes, limits and Acks with their source lines, for comparison),
//	             follows (IDs of earlier processes with the same state directory),
//	             silent (member ID → time in ms since which the sender has had no link with that member),
//	             order (the replication state, if the sender may have databases; a database is listed with the mode replicate and the flag ordered)
//	 2 resume    byte (1: the sender has read the receiver's log before), uint64 number of the last change applied from that log
//	 3 names     uvarint n; texts: the regions numbered n, n+1, … in the sender's log
//	 4 changes   uint64 number of the first; records. Without a record: the receiver's position in the log
//	 5 ack       uint64 number of the last change applied; cumulative
//	 6 beat      uint64 the sender's clock (ns); uint64 the clock in the last beat received, 0 if none; uint64 ns since that beat arrived;
//	             between nodes with a replicator: int64 ns by which the sender's clock is ahead of its machine's clock
//	 7 row       JSON with the changes to the sender's row: up (linked members and where to dial them), ids (linked members as base64 of 8-byte IDs),
//	             gone (IDs of links that ended), down (ID or address → why there is no link; "" clears the entry),
//	             whole (replaces everything sent before), "who" (encoded like ids; requests the up entries of these members),
//	             forget (a name that was passed to lateral forget)
//	 8 gap       uint64 number of the next change; changes before it that the receiver has not read are lost
//	20 goaway    JSON: reason, leaving (the node shuts down), unread (it leaves with changes that the receiver has not acknowledged, which counts as a gap),
//	             duplicate (another link is kept), ended (IDs of members that have exited, 8 bytes each), exits (a shutdown, not a rejoin)
//	21 shares    JSON: regions created since the hello, each with name and mode
//	36 message   text channel; text message: see survey.Exchange; only to peers with messages in their hello
//	37 reckon    (uint64 ID, byte converge.Standing, byte 1 if it receives changes) for each member in the sender's member set, including the sender
//	38 front     uint64 time up to which all writes of the sender have been sent to the receiver, 0: unchanged; uint64 the sender's F;
//	             uint64 time up to which everything is replicated to all members that the sender counts
//	39 replay    uint64 next: the whole log follows; before change next, the receiver applies only removals, and only in invalidated regions
//	43 fragment  the next bytes of the ordered lane, which are frames again
//	44 priority  uint64 log position up to which the sender has read ahead; (text region, record) …: the small changes of session regions up to there
//	45 priority-ack  uint64 number of the last priority frame applied
//	48 order     a message of package replication; only to peers with order in their hello
//	52 log       a frame of package replication/replica
//	56 lifeline  JSON: from, to (ids), dial (of their link), port; in place of the hello on a second, idle connection (exit_proof.go)
//	70 settings  byte 1 if the receiver may have missed them; entries of package settingstore; only to peers with order in their hello
//	71 confirm   uvarint number of a request to store the settings
//	72 stored    the number of that request; the rest of the payload says what has failed
//	73 in-force  JSON: value and source of the settings that should be equal on all hosts
//	69 uses      text region; (text key, byte LFU counter) …: reads, used to choose keys to evict
//
// Size limits (Frame.Limit) are checked before anything is allocated. A host, service or endpoint
// name has at most 255 printable bytes, and a log refers to at most 4,096 regions. A frame closes
// the link if its type is unknown, if it exceeds its limit, or if it is truncated within a field.
//
// # Duplicate links
//
// Both ends may dial at the same time. Of two links, the one dialled by the smaller ID is kept. If
// the same side dialled both, the link with the larger dial number is kept (isPreferredLink). Both
// ends compute this from the two hellos, so they agree without negotiating. A dial with number 0
// only finds out which member answers; a listener refuses it if the two are already linked.
//
// An endpoint never uses two links to one peer: it adopts a second link only after the first has
// closed and its last frame has been applied.
//
// Nor do two endpoints stay unlinked for long. An endpoint drops a link only for a preferred link
// whose hello it has received. The listener adopts before it replies, so the dialler never adopts a
// refused link. And a link whose other end is gone closes after LinkTimeout, while the end without
// a link keeps dialling.
//
// To make duplicates rare, the larger ID waits DialGrace for the smaller ID to dial first.
// DialGrace is extended by 4 ms for each peer beyond 8, and the smaller ID spreads its dials over
// half of that extension.
//
// # The log: resume, changes, ack, gap
//
// A node numbers its own changes from 1 (package changelog). After the resume frame, a link sends
// all changes from the next number on, in order. The receiver skips changes that it has already
// applied, and closes the link if a number is missing. So each change is applied once, in the order
// in which it was written, even across reconnects. Received changes are never forwarded.
//
// A gap frame replaces changes that were dropped from the log, either before the resume or because
// the link is too slow. The receiver counts everything before the gap's end as read. It empties its
// invalidated regions, because it may have missed a removal, and requests a sync of its replicated
// regions. The same happens, without a frame, when discovery drops a peer that was linked and did
// not shut down cleanly.
//
// A peer that has never read this node's log gets a replay frame and the whole log if the log is
// complete and at most 1 MiB, and a gap otherwise. The peer takes no values from a replay: another
// member may have removed them since, and they must not be resurrected. A sync round brings the
// current elements instead.
//
// Acks are cumulative, so an ack after a gap covers changes that were never sent. The sender
// remembers the gap and does not count those changes as acknowledged.
//
// A node whose hello has receive=false is sent no changes and no gaps.
//
// # Lanes
//
// A link has an ordered lane and an urgent lane. Changes, syncs, leases, the
// frontier, message frames and all large frames use the ordered lane and keep their relative
// order. When that lane has more than 128 KiB to send at once, the data is split into fragments,
// and urgent frames are sent between the fragments (lanes.go). Changes of session regions also
// overtake, in priority frames; a record of length 0 later takes their place in the log stream.
//
// # Membership
//
// A member is one run of a process, not an address. Members may share an address (NAT, load
// balancer), and an address may pass from one member to another. Configured addresses are dialled
// again every 10 s, in case they lead to further members.
//
// A member leaves by a clean shutdown, by lateral forget, or when its successor connects. A
// successor listens on the same port in the same network namespace, or has the member's state
// directory, or has the same host and service name while the old addresses refuse connections or
// lead elsewhere.
//
// A light host whose regions are all databases is a light peer. It links with all members except
// other light peers, and is a member only while it has a link (member_light_peer.go).
//
// A live member that was removed by mistake rejoins automatically. It keeps its unreplicated writes
// and clears its invalidated regions. Invalidations that it made in between are lost.
//
// # Databases
//
// Package replication/transport is the [Layer] of the mesh, and registers the frames for databases. Changes
// of databases never travel in priority frames. Once a node has its first view, its databases use a
// replication log of their own, and the mesh releases them (databases.go).
//
// # Detecting that a process has exited
//
// In a cluster of two hosts, the replica takes over immediately only if the primary's process has
// provably exited. A reset or refused connection is no proof, because a firewall can cause both.
// There are three proofs (exit_proof.go):
//
//   - The process said goodbye when it shut down.
//   - Another process links from the same address and listening socket.
//   - The peer's kernel has closed the lifeline, the link has closed too, and a new connection is
//     refused or reaches another process.
//
// The lifeline is a second, idle connection to the same port, between nodes with databases. A live
// process writes a byte before it closes a lifeline. There is no lifeline through a proxy, or
// through a NAT that changes source ports. In that case a crash looks like silence until the
// process is restarted. So does the crash of a container whose address disappears with it.
//
// # Heartbeat, skew, rows
//
// Each side sends a beat every Heartbeat, or after half of that interval if it is sending another
// frame anyway. A link on which nothing arrives for LinkTimeout is dead. Each beat repeats the
// clock value of the last beat received. This gives the round-trip time, and so the clock skew to
// within half a round trip. After a long round trip, as after a pause, the previous estimate is kept
// if it is still possible.
//
// Each side sends its whole row when the link comes up. After that it sends differences, batched
// for 10 ms plus 2 ms per link. A node with the rows of all members has the whole matrix (package
// health). Members also learn of each other from rows. Loopback addresses are sent only to peers on
// the same host.
//
// Rows list members by ID only. If discovery has not reported where to dial a
// member, a node asks the peer whose row listed it, and asks again every 5 s until it has a link
// with that member. While N nodes form a mesh, each node therefore receives N×N×11 bytes instead of
// N×N×250.
//
// # Memory
//
// A removal with an even hash is an eviction notice (package region).
// A node that has no memory for a change or an element does not
// acknowledge it, and closes the link with that reason.
//
// # Frontier
//
// With each beat, a node sends a front frame with three times: up to which time its own writes have
// been sent, up to which time it has the writes of all other members (F), and up to which time all
// members have everything. It also sends its member set (reckon) when the set has changed. From
// this, each node learns up to which version time every member has every change, and purges older
// tombstones; converge.Frontier implements the rules.
//
// F is queued behind everything that was read from memory before F was computed, and reads in
// progress for a sync or a get delay it. A member's process is known to have exited if it sent a
// goodbye or if a successor proves it (dropReplaced). Its ID is refused from then on.
//
// # Goodbye
//
// A node that shuts down stops accepting connections, waits up to a second for its peers to
// acknowledge its log, sends a goaway and closes its half of each connection. The peer reads up to
// the goaway and closes. Frames after a goaway are not read.
//
// # Authentication
//
// With Config.Guard, a connection uses TLS from its first byte, and everything above runs inside
// TLS. Unless Config.AllowPlain is set, an unencrypted mesh connection is refused with an
// unencrypted goaway that reveals no member.
//
// Handshakes are rate-limited per address, and in total for addresses that have never authenticated
// (accept.go). Beyond the limits, the reply is the TLS alert access_denied, sent without any
// cryptographic work. Without a guard, every client that reaches the port and knows the cluster's
// name is a member; only the memory and the log lines that one connection can cause are bounded.
//
// A peer with the secret may still be a witness or a removed host. member_roles.go restricts the frames
// that are exchanged with those peers.
//
// # Compatibility
//
// Unknown JSON fields are ignored, but an unknown frame type closes the link. Nodes negotiate no
// features: a peer whose release is too old is refused (hello.go).
//
// # Example
//
// A node (>) dials another (<), which removed "old" before they met. Rows, beats and the
// frontier are left out.
//
//	> 4c 54 52 31                    "LTR1"
//	> 01 00 00 00 fa                 hello
//	  {"version":9,"release":1,"cluster":"default","id":"0000000000000001","node":"0000000000000100",
//	  "host":"h1","service":"admindaemon","endpoint":"LTCP","pid":9,"port":57461,
//	  "receive":true,"messages":true,"dial":1,"now":946684800000,"age":1,"regions":[]}
//	< 01 00 00 01 8a                 hello
//	  {"version":9,"release":1,"cluster":"default","group":"224.0.0.1:6780","id":"0000000000000002",
//	  "node":"0000000000000200","host":"h2","service":"groupware","endpoint":"LTCP","pid":7,"port":32768,
//	  "seat":"memnet 10.0.0.2:32768","local":"10.0.0.2",
//	  "receive":true,"messages":true,"dial":0,"now":946684800000,"age":1,
//	  "regions":[{"name":"User","mode":"invalidate"},{"name":"State","mode":"replicate"}]}
//	< 02 00 00 00 09                 resume
//	  00 00 00 00 00 00 00 00 00     never met, nothing read
//	> 02 00 00 00 09                 resume
//	  00 00 00 00 00 00 00 00 00     never met, nothing read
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
