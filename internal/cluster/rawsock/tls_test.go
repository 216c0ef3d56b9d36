// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"crypto/tls"
	"net"
	"testing"

	"lateral/internal/cluster/netconn"
)

// A reset during the TLS handshake counts as an interruption. The test needs real sockets, because
// UnderTLS uses them directly and returns different errors from package net.
func TestInterruptedByReset(t *testing.T) {
	for name, side := range map[string]func(net.Conn, *tls.Config) *tls.Conn{"dialling": tls.Client, "accepting": tls.Server} {
		t.Run(name, func(t *testing.T) {
			own, killed := loopback(t)
			killed.(*net.TCPConn).SetLinger(0)
			killed.Close()
			if err := side(UnderTLS(own), &tls.Config{ServerName: "peer"}).Handshake(); !netconn.Interrupted(err) {
				t.Errorf("Handshake returned %T: %[1]v, want an interruption", err)
			}
		})
	}
}
