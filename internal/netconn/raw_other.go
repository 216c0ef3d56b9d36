// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package netconn

import (
	"io"
	"net"
)

// Raw returns a connection's reader and writer.
func Raw(conn net.Conn) (io.Reader, BuffersWriter) { return conn, ordinary{conn} }
