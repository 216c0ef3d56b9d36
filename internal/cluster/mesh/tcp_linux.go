// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"math"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// minRoundTrip returns the smallest round-trip time that the kernel has measured
// (tcp_info.tcpi_min_rtt). It returns 0 until the first segment has been acknowledged.
func minRoundTrip(conn net.Conn) (d time.Duration) {
	control(conn, func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && info.Min_rtt != math.MaxUint32 {
			d = time.Duration(info.Min_rtt) * time.Microsecond
		}
	})
	return d
}

// packetCounts returns the kernel's counts of data segments sent and lost. A retransmission does
// not count as a loss if the receiver reported it as a duplicate, which happens when only the
// acknowledgement was late.
func packetCounts(conn net.Conn) (sent, lost uint32) {
	control(conn, func(fd uintptr) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			sent, lost = info.Data_segs_out, info.Total_retrans-info.Dsack_dups
		}
	})
	return sent, lost
}

// limitUnsent keeps the kernel from queueing megabytes that no urgent frame could overtake. It
// does not limit the bytes in flight. A kernel without the option only delays urgent frames.
func limitUnsent(conn net.Conn) {
	control(conn, func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, fragmentSize) })
}

// control calls f with the descriptor of a connection, if that has one.
func control(conn net.Conn, f func(fd uintptr)) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := c.SyscallConn(); err == nil {
		raw.Control(f)
	}
}
