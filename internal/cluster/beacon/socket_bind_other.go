// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package beacon

import (
	"net"
	"net/netip"
)

// bind opens a socket on the group's port, which it shares with other processes.
func bind(group netip.AddrPort) (net.PacketConn, error) { return bindWildcard(group) }
