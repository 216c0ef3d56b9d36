// SPDX-License-Identifier: Apache-2.0

package beacon

import (
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// bind opens a socket on the group's port, which it shares with other processes.
//
// For IPv4 it binds the group's address, which package net cannot do. A wildcard socket would take the
// unicast datagrams that are meant for a Java node on the same port. For IPv6 that is not possible, because
// a socket bound to ff02::x would be tied to one interface.
func bind(group netip.AddrPort) (net.PacketConn, error) {
	if !group.Addr().Is4() {
		return bindWildcard(group)
	}
	failure := func(call string, err error) error {
		return &net.OpError{Op: "listen", Net: "udp4", Addr: net.UDPAddrFromAddrPort(group), Err: os.NewSyscallError(call, err)}
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, failure("socket", err)
	}
	socket := os.NewFile(uintptr(fd), "udp4 "+group.String())
	defer socket.Close() // FilePacketConn duplicates the descriptor
	if err := shareOptions(fd, true); err != nil {
		return nil, failure("setsockopt", err)
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: group.Addr().As4(), Port: int(group.Port())}); err != nil {
		return nil, failure("bind", err)
	}
	return net.FilePacketConn(socket)
}

// ipv6MulticastAll is IPV6_MULTICAST_ALL of linux/in6.h (4.20 and later).
const ipv6MulticastAll = 29

// shareOptions lets other services bind the same port, and excludes the packets of groups that only
// those services have joined.
func shareOptions(fd int, v4 bool) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	if v4 {
		return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_ALL, 0)
	}
	// Ignore the error: older kernels do not have this option, and Read checks the destination
	// anyway.
	unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, ipv6MulticastAll, 0)
	return nil
}
