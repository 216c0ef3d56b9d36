// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package link

import (
	"net"
	"sync/atomic"
	"time"
)

// sendQueueSize always fails here, because the size of the send queue is read only on Linux.
func sendQueueSize(net.Conn) (unacked, unsent int, ok bool) { return 0, 0, false }

// unansweredFor always returns 0 here, because the state of a connection is read only on Linux.
func unansweredFor(net.Conn) time.Duration { return 0 }

// enlargeReceiveBuffer does nothing here. Enlarging the receive buffer relies on Linux behavior.
func enlargeReceiveBuffer(net.Conn) {}

type quickAckReader struct {
	conn  net.Conn
	count *atomic.Int64
}

// newQuickAckReader returns a reader that adds the bytes read to count. Immediate acknowledgements are
// requested only on Linux.
func newQuickAckReader(conn net.Conn, count *atomic.Int64) *quickAckReader {
	return &quickAckReader{conn: conn, count: count}
}

func (p *quickAckReader) Read(b []byte) (int, error) {
	n, err := p.conn.Read(b)
	p.count.Add(int64(n))
	return n, err
}
