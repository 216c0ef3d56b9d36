// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package netconn

import (
	"io"
	"net"
)

// Raw returns a connection's reader and writer.
func Raw(conn net.Conn) (io.Reader, BuffersWriter) { return conn, ordinary{conn} }

// UnderTLS prepares a connection for a TLS layer.
func UnderTLS(conn net.Conn) net.Conn { return conn }
