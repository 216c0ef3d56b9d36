// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"crypto/tls"
	"net"
	"testing"

	"lateral/internal/cluster/netconn"
)

// Real sockets are needed: UnderTLS reads and writes them itself, with other errors than package net.
func TestInterruptedByReset(t *testing.T) {
	for name, side := range map[string]func(net.Conn, *tls.Config) *tls.Conn{"dialling": tls.Client, "accepting": tls.Server} {
		t.Run(name, func(t *testing.T) {
			own, killed := loopback(t)
			killed.(*net.TCPConn).SetLinger(0)
			killed.Close()
			if err := side(UnderTLS(own), &tls.Config{ServerName: "peer"}).Handshake(); !netconn.Interrupted(err) {
				t.Errorf("%T: %[1]v", err)
			}
		})
	}
}
