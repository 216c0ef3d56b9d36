// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package link

import (
	"net"
	"sync/atomic"
)

// queued always fails here, because the size of the send queue is read only on Linux.
func queued(net.Conn) (unacked, unsent int, ok bool) { return 0, 0, false }

// widen does nothing here. Enlarging the receive buffer relies on Linux behavior.
func widen(net.Conn) {}

type promptReader struct {
	conn  net.Conn
	count *atomic.Int64
}

// prompt returns a reader that adds the bytes read to count. Immediate acknowledgements are
// requested only on Linux.
func prompt(conn net.Conn, count *atomic.Int64) *promptReader {
	return &promptReader{conn: conn, count: count}
}

func (p *promptReader) Read(b []byte) (int, error) {
	n, err := p.conn.Read(b)
	p.count.Add(int64(n))
	return n, err
}
