// SPDX-License-Identifier: Apache-2.0

// Package netconn provides what all listeners need before they have identified a client: private Unix
// sockets, address parsing, the first bytes that identify a Lateral node, and limits on open connections
// and on password guessing.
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

// Magic is the first four bytes of every mesh connection, and a node's answer to a probe. It lets
// several protocols share one port: a Java object stream starts with AC ED 00 05, a JCS 3 frame
// with a far smaller length, and TLS with 16 03.
const Magic = "LTR1"

// KeysQuestion is sent instead of Magic, inside TLS, when lateral join asks whether a cluster is
// empty. The answer is the node's number of keys as 8 big-endian bytes, or -1 from a witness.
const KeysQuestion = "LTR#"

// IP returns the IP address in "host:port" in canonical form: IPv4 is unmapped, and IPv6 has no
// zone. It returns the zero Addr for host names and Unix sockets.
func IP(addr string) netip.Addr {
	a, _ := netip.ParseAddrPort(addr)
	return a.Addr().Unmap().WithZone("")
}

// RemoteIP returns the IP of the other end of a connection.
func RemoteIP(c net.Conn) netip.Addr { return IP(c.RemoteAddr().String()) }

// Interrupted reports whether a handshake failed because the connection broke or timed out, for
// example because the peer was killed. Such an error says nothing about the peer's credentials.
func Interrupted(err error) bool {
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		return op.Op != "local error" && op.Op != "remote error" // crypto/tls uses these two values for TLS alerts
	}
	if call := (*os.SyscallError)(nil); errors.As(err, &call) { // returned by sockets from rawsock.UnderTLS
		return true
	}
	ends := []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, os.ErrDeadlineExceeded, context.DeadlineExceeded, context.Canceled}
	return slices.ContainsFunc(ends, func(end error) bool { return errors.Is(err, end) })
}
