// SPDX-License-Identifier: Apache-2.0

//go:build unix

package doctor

import (
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// bindShared briefly binds the group's port with SO_REUSEADDR, as discovery does, without joining
// the group. The zone of an IPv6 address must be an interface name.
//
// It binds the group's address, so that the socket cannot take a unicast packet away from another
// process. Package net would bind the wildcard address instead, hence the raw system calls.
func bindShared(group netip.AddrPort) error {
	family, to := unix.AF_INET, unix.Sockaddr(&unix.SockaddrInet4{Port: int(group.Port())})
	if a := group.Addr(); a.Is4() {
		to.(*unix.SockaddrInet4).Addr = a.As4()
	} else {
		family = unix.AF_INET6
		six := &unix.SockaddrInet6{Port: int(group.Port()), Addr: a.As16()}
		if ifi, err := net.InterfaceByName(a.Zone()); err == nil {
			six.ZoneId = uint32(ifi.Index)
		} else if a.IsLinkLocalMulticast() {
			// A link-local group (ff02::) cannot be bound without an interface, so use the wildcard
			// address.
			six.Addr = [16]byte{}
		}
		to = six
	}
	fd, err := unix.Socket(family, unix.SOCK_DGRAM, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	unix.CloseOnExec(fd)
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return os.NewSyscallError("SO_REUSEADDR", err)
	}
	return os.NewSyscallError("bind", unix.Bind(fd, to))
}
