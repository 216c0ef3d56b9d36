// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"errors"
	"net"
	"slices"
)

// ErrWouldBlock reports that a socket is not ready.
var ErrWouldBlock = errors.New("the socket is not ready")

// A Wrapper is a connection that passes on the bytes of another one, except perhaps the first.
type Wrapper interface {
	// Unwrap returns the other connection, or nil until those bytes have been read.
	Unwrap() net.Conn
}

// A BuffersWriter writes several buffers completely, and may consume the slice. See Raw.
type BuffersWriter interface {
	WriteBuffers(net.Buffers) (int64, error)
}

// A TryWriter is a BuffersWriter that can also write without blocking.
type TryWriter interface {
	// TryWrite writes what the socket accepts at once. Unless that is all, the next call must be
	// WriteBuffers, which writes the rest first or reports the error.
	TryWrite(b []byte) (complete bool)
}

// smallPacket fits the smallest MTU of IPv6, with the headers of a tunnel.
const smallPacket = 1000

// WriteSmall writes b in packets that also pass where large ones vanish (an MTU black hole). Under
// TLS that holds until the connection's BuffersWriter is used.
func WriteSmall(conn net.Conn, b []byte) error {
	_, out := Raw(conn)
	if w, ok := out.(interface{ writeSmall([]byte) error }); ok {
		return w.writeSmall(b)
	}
	for piece := range slices.Chunk(b, smallPacket) {
		if _, err := conn.Write(piece); err != nil {
			return err
		}
	}
	return nil
}

type plainWriter struct{ conn net.Conn }

func (o plainWriter) WriteBuffers(b net.Buffers) (int64, error) { return b.WriteTo(o.conn) }

// A capacityReporter is a connection that knows how many bytes it takes without blocking, as one in memory does.
type capacityReporter interface{ WriteRoom() int }

// writerOf returns the writer of a connection without raw system calls.
func writerOf(conn net.Conn) BuffersWriter {
	for inner := conn; ; {
		switch c := inner.(type) {
		case capacityReporter:
			return &capacityWriter{conn: conn, room: c}
		case interface{ NetConn() net.Conn }:
			inner = c.NetConn()
		default:
			return plainWriter{conn}
		}
	}
}

// A capacityWriter is a TryWriter, so that simulated links take the same paths as sockets.
type capacityWriter struct {
	conn   net.Conn
	room   capacityReporter
	unsent []byte
}

func (w *capacityWriter) TryWrite(b []byte) (complete bool) {
	if w.room.WriteRoom() >= 2*len(b)+smallPacket { // TLS adds less
		n, _ := w.conn.Write(b) // WriteBuffers meets an error again
		b = b[n:]
	}
	w.unsent = slices.Clone(b)
	return len(b) == 0
}

func (w *capacityWriter) WriteBuffers(b net.Buffers) (int64, error) {
	if unsent := w.unsent; len(unsent) > 0 {
		w.unsent = nil
		if _, err := w.conn.Write(unsent); err != nil {
			return 0, err
		}
	}
	return b.WriteTo(w.conn)
}
