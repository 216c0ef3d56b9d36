// SPDX-License-Identifier: Apache-2.0

package beacon

import "golang.org/x/sys/unix"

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
