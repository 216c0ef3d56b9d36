// SPDX-License-Identifier: Apache-2.0

// Package memnet is an in-memory network with hosts, TCP-like connections, multicast and fault
// injection. It replaces the real network in testing/synctest bubbles and in seeded simulations.
// Faults apply to a route, which is one direction between two hosts.
//
// The network behaves like a real one in these ways:
//
//   - Each direction of a connection holds at most Buffer bytes that have been written but not yet
//     read. Further writes block, as with a full TCP window.
//   - Close sends FIN, so the peer reads the remaining bytes and then io.EOF. If there are unread
//     bytes, or after SetLinger(0), Close sends RST instead (RFC 2525, 2.17). A closed end answers
//     incoming data with RST.
//   - Block (one direction) and Partition (both directions) drop packets silently, like a firewall.
//     The bytes of a connection stay in flight and arrive immediately after Heal, without TCP's
//     retransmission backoff. A dropped RST is not resent, so the peer of a killed host finds out
//     on its next write. If only the reverse route is blocked, bytes still arrive, but the writer's
//     buffer fills up because no acknowledgement frees it.
//   - Dial needs both directions and takes one round trip. It is refused if nothing listens on the
//     port. As on Linux, it fails after 3 s (no route to host) if the host does not exist, and
//     after 127 s (timed out) if nothing answers.
//   - Datagrams are lost because of SetLoss, a blocked route or a full socket. Whether SetLoss
//     drops the n-th datagram from one host to another depends only on the seed, not on what other
//     hosts do.
//   - SetPacketLoss also delays connections, by TCP's retransmission timeouts. Each write counts as
//     one packet, and its losses are decided when it is sent.
//   - Throttle stalls a host's connections as a CPU quota would.
//   - A Net is also a DNS resolver, for the names registered with Net.Name.
//
// The network does not simulate congestion control, reordering, keep-alive, or the failure of a
// connection after 15 minutes of unanswered retransmissions.
//
// The package starts no goroutines of its own. It blocks only on a sync.Cond or a channel, so
// synctest recognizes a waiting goroutine as idle. Create the Net inside the bubble that uses it.
//
// To read the code, start with these files:
//
//   - net.go: the Net, its routes and most faults
//   - host.go: processes, listening and dialling
//   - conn.go: one end of a connection
//   - stream.go: how bytes travel in one direction
//   - edge.go: the adapter that a Lateral node uses
package memnet
