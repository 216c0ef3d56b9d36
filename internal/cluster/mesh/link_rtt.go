// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"net"
	"time"

	"lateral/internal/base/cache"
)

// RoundTrip returns the smallest TCP round-trip time on the link with the given node, or 0 if it is
// unknown. Heartbeat round trips are not precise enough, because on a busy host they may take many
// times as long.
func (r *MemberList) RoundTrip(writer cache.NodeID) time.Duration {
	for _, l := range r.Links() {
		if cache.NodeID(l.peerHello.Node) == writer {
			return minRoundTrip(rawConn(l.conn))
		}
	}
	return 0
}

// PacketCounts returns how many packets with data this end of the link has sent, and how many of them were lost. The
// counters wrap around. Both are 0 on systems that do not report them.
func (l *Link) PacketCounts() (sent, lost uint32) {
	conn := rawConn(l.conn)
	if simulated, ok := conn.(interface{ PacketCounts() (sent, lost uint32) }); ok {
		return simulated.PacketCounts()
	}
	return packetCounts(conn)
}

// rawConn returns the TCP connection below TLS and other wrappers.
func rawConn(conn net.Conn) net.Conn {
	for {
		w, ok := conn.(interface{ NetConn() net.Conn })
		if !ok {
			return conn
		}
		conn = w.NetConn()
	}
}

// LastTrip returns the last heartbeat round-trip time with a node, including queueing delays, or 0
// if it is unknown.
func (r *MemberList) LastTrip(node cache.NodeID) time.Duration {
	for _, l := range r.Links() {
		if cache.NodeID(l.peerHello.Node) == node {
			return time.Duration(l.trip.Load())
		}
	}
	return 0
}
