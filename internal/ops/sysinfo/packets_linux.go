// SPDX-License-Identifier: Apache-2.0

package sysinfo

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"
)

// The sizes in bytes of the headers in a TCP packet.
const (
	ipv4HeaderSize   = 20
	ipv6HeaderSize   = 40
	tcpHeaderSize    = 20
	tcpTimestampSize = 12 // RFC 7323, section 3; the only option that data packets normally carry
)

// ackPollInterval is how often awaitAck checks whether a packet was acknowledged.
const ackPollInterval = 2 * time.Millisecond

// MaxPacketSize returns the size in bytes of the largest packet that a TCP connection currently sends.
// That is the smaller MTU of its two ends, unless the kernel has learned of a smaller path MTU.
func MaxPacketSize(c *net.TCPConn) (int, error) {
	info, err := tcpInfo(c)
	if err != nil {
		return 0, err
	}
	return int(info.Snd_mss) + headerSize(c, info), nil
}

// ProbePacketSizes probes which packet sizes reach the other end of c. It sends one packet of each
// size in bytes, in order. After each packet, it waits at most timeout for the remote kernel to
// acknowledge it; the remote program need not read it. It stops at the first packet that is not
// acknowledged, and returns the size of the last packet that was, or 0.
//
// The data starts with the string prefix, followed by zeros. A size is skipped if the connection
// cannot send it as one packet, or if the prefix does not fit in it. The connection cannot be used
// afterwards.
func ProbePacketSizes(ctx context.Context, c *net.TCPConn, prefix string, sizes []int, timeout time.Duration) (last int, err error) {
	for _, size := range sizes {
		info, err := tcpInfo(c)
		if err != nil {
			return last, err
		}
		n := size - headerSize(c, info)
		if n < len(prefix) || n <= 0 || n > int(info.Snd_mss) {
			continue
		}
		b := make([]byte, n)
		copy(b, prefix)
		prefix = ""
		if _, err := c.Write(b); err != nil {
			return last, fmt.Errorf("host: send: %w", err)
		}
		if ok, err := awaitAck(ctx, c, timeout); err != nil || !ok {
			return last, err
		}
		last = size
	}
	return last, nil
}

// awaitAck waits at most timeout for all data sent on c to be acknowledged. It reports whether that
// happened while the connection was still open.
func awaitAck(ctx context.Context, c *net.TCPConn, timeout time.Duration) (bool, error) {
	tick := time.NewTicker(ackPollInterval)
	defer tick.Stop()
	for end := time.Now().Add(timeout); ; {
		info, err := tcpInfo(c)
		if err != nil {
			return false, err
		}
		if info.Unacked == 0 && info.Notsent_bytes == 0 {
			return info.State == unix.BPF_TCP_ESTABLISHED || info.State == unix.BPF_TCP_CLOSE_WAIT, nil
		}
		if time.Now().After(end) {
			return false, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

func tcpInfo(c *net.TCPConn) (info *unix.TCPInfo, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	if e := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }); e != nil {
		err = e
	}
	if err != nil {
		return nil, fmt.Errorf("host: TCP_INFO: %w", err)
	}
	return info, nil
}

// headerSize returns the total size of the IP and TCP headers in each data packet of c.
func headerSize(c *net.TCPConn, info *unix.TCPInfo) int {
	n := ipv6HeaderSize + tcpHeaderSize
	if a, err := netip.ParseAddrPort(c.RemoteAddr().String()); err == nil && a.Addr().Unmap().Is4() {
		n = ipv4HeaderSize + tcpHeaderSize
	}
	if info.Options&1 != 0 { // TCPI_OPT_TIMESTAMPS
		n += tcpTimestampSize
	}
	return n
}
