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

// What a packet of a TCP connection has besides what is sent, in bytes.
const (
	ipv4HeaderSize   = 20
	ipv6HeaderSize   = 40
	tcpHeaderSize    = 20
	tcpTimestampSize = 12 // RFC 7323, section 3; the one option that data has
)

// ackPollInterval is how often Delivered looks whether a packet was acknowledged.
const ackPollInterval = 2 * time.Millisecond

// PacketOf returns the size of the largest packets that a TCP connection sends
// now, in bytes: the smaller MTU of its two ends, unless the kernel was told of
// a smaller one on the way.
func PacketOf(c *net.TCPConn) (int, error) {
	info, err := tcpInfo(c)
	if err != nil {
		return 0, err
	}
	return int(info.Snd_mss) + headerSize(c, info), nil
}

// Delivered sends packets of these sizes in bytes, each when the one before was acknowledged
// by the other end's kernel, whether they are read there or not. It returns the size of the
// last one that was, within wait for each; 0 if none was. What is sent begins with opening,
// and has zeros then. Sizes that the connection cannot send in one packet, or that opening
// does not fit in, are left out. The connection is of no use afterwards.
func Delivered(ctx context.Context, c *net.TCPConn, opening string, sizes []int, wait time.Duration) (last int, err error) {
	for _, size := range sizes {
		info, err := tcpInfo(c)
		if err != nil {
			return last, err
		}
		n := size - headerSize(c, info)
		if n < len(opening) || n <= 0 || n > int(info.Snd_mss) {
			continue
		}
		b := make([]byte, n)
		copy(b, opening)
		opening = ""
		if _, err := c.Write(b); err != nil {
			return last, fmt.Errorf("host: send: %w", err)
		}
		if ok, err := awaitAck(ctx, c, wait); err != nil || !ok {
			return last, err
		}
		last = size
	}
	return last, nil
}

// awaitAck waits until all that was sent is.
func awaitAck(ctx context.Context, c *net.TCPConn, wait time.Duration) (bool, error) {
	tick := time.NewTicker(ackPollInterval)
	defer tick.Stop()
	for end := time.Now().Add(wait); ; {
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

// headerSize are those of each packet with data.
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
