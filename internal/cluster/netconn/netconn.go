// SPDX-License-Identifier: Apache-2.0

// Package netconn has what all listeners need before they know their client: its
// address, the first bytes of a Lateral node, and a limit on open connections.
package netconn

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
)

// Magic opens every connection of the mesh, and is a node's answer to a probe. A
// Java object stream starts with AC ED 00 05, a JCS 3 frame with a far smaller
// length, TLS with 16 03: four bytes tell them apart on one port.
const Magic = "LTR1"

// KeysQuestion takes the place of Magic under TLS when lateral join asks whether a cluster is empty. The answer is
// the node's number of keys in 8 bytes, big-endian, or -1 from a witness.
const KeysQuestion = "LTR#"

// IP returns the address in "host:port" in one form per host: IPv4 is not mapped
// and IPv6 has no zone. It returns the zero Addr for names and unix sockets.
func IP(addr string) netip.Addr {
	a, _ := netip.ParseAddrPort(addr)
	return a.Addr().Unmap().WithZone("")
}

// RemoteIP returns the IP of the other end of a connection.
func RemoteIP(c net.Conn) netip.Addr { return IP(c.RemoteAddr().String()) }

// Interrupted reports whether a handshake failed because its connection or its time ended, as when
// a member is killed. That says nothing about the other side's credentials.
func Interrupted(err error) bool {
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		return op.Op != "local error" && op.Op != "remote error" // the alerts of crypto/tls
	}
	if call := (*os.SyscallError)(nil); errors.As(err, &call) { // of a socket from rawsock.UnderTLS
		return true
	}
	ends := []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, os.ErrDeadlineExceeded, context.DeadlineExceeded, context.Canceled}
	return slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) })
}
