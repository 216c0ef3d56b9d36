// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// pingTimeout is how long pingSizes waits for replies. A host on the same network replies in about
// a millisecond, a busy host more slowly.
const pingTimeout = 400 * time.Millisecond

// pingSizes sends ICMP echo requests (RFC 792) of the given packet sizes in bytes, with
// fragmentation forbidden, and returns the sizes that were answered. It supports only IPv4, and
// requires root.
func pingSizes(ctx context.Context, to netip.Addr, sizes []int) (answered []int, err error) {
	c, err := net.ListenPacket("ip4:icmp", "0.0.0.0")
	if err != nil {
		return nil, err
	}
	defer c.Close()
	raw, err := c.(*net.IPConn).SyscallConn()
	if err != nil {
		return nil, err
	}
	var e error
	// Set "don't fragment", and ignore any path MTU that the kernel has cached.
	err = raw.Control(func(fd uintptr) {
		e = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE)
	})
	if err == nil {
		err = e
	}
	if err != nil {
		return nil, err
	}
	id := uint16(os.Getpid() ^ int(time.Now().UnixNano()))
	// Send each size twice, so that a random loss does not look like a size limit.
	for range 2 {
		for i, size := range sizes {
			// A write error is ignored: a packet that is too large to send counts as unanswered.
			c.WriteTo(echoRequest(id, uint16(i), size), &net.IPAddr{IP: to.AsSlice()})
		}
	}
	late := time.Now().Add(pingTimeout)
	if d, ok := ctx.Deadline(); ok && d.Before(late) {
		late = d
	}
	c.SetReadDeadline(late)
	seen := make([]bool, len(sizes))
	for buf := make([]byte, 64<<10); len(answered) < len(sizes); {
		n, from, err := c.ReadFrom(buf)
		if err != nil {
			break // the deadline has passed
		}
		// A raw socket also receives unrelated ICMP messages. Accept only replies to these
		// requests, whose sequence number is the index in sizes.
		const reply = 0
		if n < 8 || buf[0] != reply || from.String() != to.String() || binary.BigEndian.Uint16(buf[4:]) != id {
			continue
		}
		if i := int(binary.BigEndian.Uint16(buf[6:])); i < len(sizes) && !seen[i] {
			seen[i], answered = true, append(answered, sizes[i])
		}
	}
	return answered, nil
}

// echoRequest builds an ICMP echo request whose IPv4 packet is size bytes long.
func echoRequest(id, seq uint16, size int) []byte {
	b := make([]byte, max(size-20, 8))
	b[0] = 8
	binary.BigEndian.PutUint16(b[4:], id)
	binary.BigEndian.PutUint16(b[6:], seq)
	sum := uint32(b[0])<<8 + uint32(id) + uint32(seq) // checksum; all other bytes are zero
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(b[2:], ^uint16(sum))
	return b
}
