// SPDX-License-Identifier: Apache-2.0

// Package link manages an endpoint's TCP connections with Apache JCS nodes ("Java nodes"). JCS
// connections carry changes in one direction only. Each Java node dials this node to send its
// changes, and this node dials each Java node to send its own. Package jcs implements the wire
// format, and package javanodes discovers the nodes.
//
// To read the package, start with:
//
//   - link.go: Links, its configuration and its main loop
//   - serve.go and apply.go: how changes from a Java node are read and applied
//   - peers.go: the set of Java nodes that this node dials
//   - dial.go and send.go: how the change log is sent to a Java node
//   - probe_listener.go: how a probe finds out what listens at an address
//
// # Incoming connections
//
// A connection that does not start with the mesh's magic bytes is passed to Serve. Two measures
// suit it to JCS 3:
//
//   - Received data is acknowledged at once (TCP_QUICKACK after each read). JCS 3 writes a frame in
//     two segments without TCP_NODELAY, and would otherwise wait up to 40 ms for a delayed ACK.
//   - The connection gets the largest possible kernel buffer, and is read ahead of the goroutine
//     that applies the messages (serve_readahead.go). A JCS 3 node whose write blocks for more than a second
//     never writes again.
//
// Changes are applied in order, like changes from any other peer. Requests are answered at once and
// from memory only, as in JCS, with null for a miss. Changes that carry this node's own requesterId
// are ignored.
//
// An invalid message is counted and skipped if its end can be found. Closing the connection would
// be worse, because JCS 2 and later never redial an address to which they once had a connection.
//
// A JCS 1.3 node may be connected to two ports of this node, and then sends each change twice
// (serve_duplicates.go). unconnected.go finds the nodes that are not connected at all.
//
// # Versions
//
// JCS has no versions: the last change to arrive wins, and that may be a different change on each
// node. Lateral therefore derives a version for each change:
//
//   - A put is versioned with the element's creation time at the Java node and that node's ID.
//   - If the same node has already sent a change of the key with the same or a later time, the put
//     gets the next version after that change. So a node's later change is always newer.
//   - A removal carries no time, and is versioned with its arrival time.
//
// As a result, a put from a Java node whose clock is behind can lose against an earlier write by
// another node.
//
// JCS times are in milliseconds. A put is dated at the start of its millisecond, so a removal by
// another node in the same millisecond is newer. This may lose a value that was put just after the
// removal. The opposite choice would keep a value that the removal was meant to invalidate.
//
// # Outgoing connections
//
// One goroutine per Java node dials it and sends it the change log. It starts at the position where
// the node was discovered, or at the beginning for a configured node.
//
// A message is never split across writes. For JCS 3 and 4, a frame is written only after the kernel
// has sent all of the previous frame. Otherwise frames would share TCP segments, and a length field
// that is split between two segments kills the listener of a 3.2.1 node.
//
// JCS does not acknowledge messages, so the sender tracks TCP acknowledgements instead. After a
// broken connection it resumes at the first unacknowledged change. Changes that have left the log
// by then are counted as a gap, which JCS has no message to report.
//
// Keepalives and a watchdog end a connection whose other end has vanished (dead_connections.go).
//
// No changes are sent for Config.Settle after each dial, because JCS listens before it has created
// its regions, and loses what it receives until then.
//
// Before the first put to a JCS 1.3 node, a request tests which form of the attributes it reads
// (attribute_form.go). A node that closes the connection after a put is reported (rejected_puts.go).
//
// # Requests
//
// Requests to Java nodes use separate connections (request.go). A node that replies slowly, or does not
// reply to a miss (JCS 2 to 4), thus delays no changes. It also matters for JCS 2, which closes a
// connection after replying on it. A connection is reused if its request got a reply, and closed
// otherwise.
//
// Fetch requests one key after a local miss. ListHeld lists what each Java node holds, or reports
// why the node could not be asked (request_listing.go).
//
// # Choosing what to dial
//
// A discovery datagram identifies its sender's generation and regions. The sender is dialed at the
// datagram's source address or, for JCS 1.3, at the host in the datagram.
//
// At any other address, the listener may be a Lateral node or a Java node of any generation.
// Sending the wrong first bytes kills the listener of a JCS 3.2.1 node for all its peers. So the
// first connection sends a probe that is harmless to every listener, and the reaction identifies
// the listener (probe_listener.go). A JCS 1.3 node is not dialed while it may be opening its port
// (dial_startup.go). An address that is only remembered must also answer a request (recall.go).
//
// # Observer mode
//
// With Config.ListenOnly no node is dialed, so no changes or requests are sent. Probes are not
// answered, so other Lateral nodes take this node for a Java node. Every request is answered with a
// miss. Received changes are counted (observe.go), and keys on which the Java nodes may disagree
// are tracked (observe_conflicts.go).
//
// # Limits
//
//   - There are at most maxInbound incoming connections. Each has the limits of package jcs and a
//     timeout per message (Config.Message).
//   - At most maxTotalReadAhead bytes are read ahead in total, plus minReadAhead per connection.
//   - At most maxPeers nodes are dialed, each with at most maxConcurrentRequests requests. Replies
//     have the limits of package jcs and a timeout.
//   - At most cache.MaxJavaLosses causes of lost changes are recorded.
//   - The size of the change log bounds what is queued for a slow node.
package link
