// SPDX-License-Identifier: Apache-2.0

// Package link manages an endpoint's connections with Java nodes: those that they dial to send
// their changes, and one that this node dials to each of them.
//
// # Incoming connections
//
// A connection that does not open with the mesh's magic is passed to Serve. It is acknowledged
// at once (TCP_QUICKACK after each read): a JCS 3 node writes frames in two segments without
// TCP_NODELAY, and would otherwise wait up to 40 ms for a delayed acknowledgement. It is read
// ahead of the goroutine that applies the messages (ahead.go), with the largest possible
// kernel buffer (widen): a JCS 3 node whose write takes longer than a second never writes
// again. Messages are applied in order, as a peer's changes. Requests are answered at once, a
// miss with null, and from memory only, as in JCS. Messages with this node's own requesterId
// are ignored.
//
// An invalid message is counted and skipped, as long as its end can be found: from JCS 2 on,
// Java nodes never dial an address again to which they once had a connection.
//
// # Versions
//
// An element's version is its creation time at the Java node and the node's id. If the same
// node has already sent a change of the key with the same or a later time, the version is the
// next one after that: a node's later change is always newer. A removal, which carries no
// time, gets the time of its arrival. So a Java node whose clock is behind loses against
// writes by others in between; in JCS the last arrival would win, which may be a different one
// on each node. JCS sends milliseconds: a put counts from the beginning of the millisecond in
// which it was created, so that a removal by another node within the same millisecond is
// newer. That may lose a value that Java has put just after the removal; the other order would
// keep one that the removal was meant for.
//
// # Outgoing connections
//
// For each Java node a loop dials, follows the log of changes from the point where that node
// became known (from the beginning for configured nodes), and writes. Each message is one
// write. With JCS 3 and 4 the next frame is written only after the kernel has sent all of the
// last one: otherwise frames would share segments, and a length field split between two
// segments ends the listener of a 3.2.1 node. For each message it is known when its bytes were
// acknowledged by the other kernel; after a broken connection the log is followed from the
// first unacknowledged one. For a while after each dial (Config.Settle) a node is sent
// nothing: JCS listens before it has its regions, and loses what it receives until then.
// Changes that fell off the log are counted as a gap, which JCS has no message for.
//
// # Requests
//
// Requests have their own connections (ask.go): a Java node that answers slowly, or that does
// not answer a miss (JCS 2 to 4), delays no change, and JCS 2 closes only the connection of
// the request. A connection with an answer is kept for the next request; one without is
// closed. A miss requests one key (Fetch). Listing what Java nodes hold (held.go) returns for
// each node its answer, or why it could not be asked.
//
// # Choosing what to dial
//
// A node whose datagrams name a generation is dialled at their source (JCS 1.3: at the host in
// them) for the regions they name. At any other address a Lateral or a Java node of any
// generation may listen, and the wrong first bytes end the listener of a JCS 3.2.1 node for
// all its peers. So the first connection sends a message that is harmless to all of them, and
// the reaction shows what listens (listens.go). A JCS 1.3 node that may be opening its port is
// not dialled (opening.go).
//
// # Only listening
//
// With Config.ListenOnly no node is dialled, so nothing is sent or requested, and probes are
// not answered: to Lateral nodes this one looks like another Java node. Requests are answered
// with a miss. Received changes are recorded (observe.go), with the keys on which nodes may
// disagree (keys.go).
//
// # Limits
//
// There are at most maxInbound connections, each with the limits of package jcs and a time
// limit per message (Config.Message); maxTotalReadAhead bytes are read ahead in total, in addition to
// minReadAhead per connection; maxPeers nodes; maxConcurrentRequests concurrent requests to each, with the
// same limits and a time limit for their answers; cache.MaxJavaLosses causes. The size of the
// change log bounds what is queued for a slow node.
package link
