// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"io"
	"net"
	"sync"
)

// UnderTLS wraps a connection before a TLS layer is put on top, so that Raw can use raw system
// calls for the TLS connection too.
func UnderTLS(conn net.Conn) net.Conn {
	in, out := Raw(conn)
	if v, ok := out.(*vectoredIO); ok {
		return &corkableConn{Conn: conn, in: in, out: v}
	}
	return conn
}

// A corkableConn is a socket that can buffer several TLS records, in order to write them with one
// system call.
type corkableConn struct {
	net.Conn
	in io.Reader

	// mu guards the fields below, because reading from TLS can also write, for example alerts.
	mu  sync.Mutex
	out *vectoredIO
	// opened is set once the handshake and the first frames have been sent. Until then, writes are
	// split into small packets; see WriteSmall.
	opened bool
	// While corked is set, Write appends to records instead of writing to the socket.
	corked  bool
	records []byte
}

// maxCorked bounds the bytes that are buffered to save system calls. It is large enough for one
// fragment of the mesh.
const maxCorked = 160 << 10

func (c *corkableConn) NetConn() net.Conn          { return c.Conn }
func (c *corkableConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *corkableConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.corked {
		c.records = append(c.records, b...)
		return len(b), nil
	}
	if !c.opened {
		if err := c.out.writeSmall(b); err != nil {
			return 0, err
		}
		return len(b), nil
	}
	n, err := c.out.WriteBuffers(net.Buffers{b})
	return int(n), err
}

// corkableUnder returns the corkableConn underneath conn's TLS or other layers, or nil if there is
// none.
func corkableUnder(conn net.Conn) *corkableConn {
	switch c := conn.(type) {
	case *corkableConn:
		return c
	case interface{ NetConn() net.Conn }:
		return corkableUnder(c.NetConn())
	}
	return nil
}

type tlsWriter struct {
	tls  net.Conn
	c    *corkableConn
	err  error       // first write error; a TLS connection is unusable after an error
	step net.Buffers // reused by writeStep
}

// encrypt writes the buffers through TLS, and passes the resulting TLS records to send instead of
// to the socket.
func (w *tlsWriter) encrypt(buffers net.Buffers, send func(records []byte)) {
	c := w.c
	c.mu.Lock()
	c.corked, c.opened = true, true
	c.mu.Unlock()
	for _, b := range buffers {
		if len(b) > 0 && w.err == nil {
			_, w.err = w.tls.Write(b)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.err == nil {
		send(c.records)
	}
	c.corked = false
	c.records = c.records[:0]
	if cap(c.records) > 2*maxCorked {
		c.records = nil
	}
}

func (w *tlsWriter) TryWrite(b []byte) (complete bool) {
	w.encrypt(net.Buffers{b}, func(records []byte) { complete = w.c.out.TryWrite(records) })
	return complete
}

// WriteBuffers makes one system call for every maxCorked bytes, where TLS would make one for each record of 16 KiB.
func (w *tlsWriter) WriteBuffers(buffers net.Buffers) (n int64, err error) {
	for more := true; more; {
		var size int
		size, more = w.writeStep(buffers, int(n))
		if w.err != nil {
			return n, w.err
		}
		n += int64(size)
	}
	return n, nil
}

// writeStep writes up to maxCorked bytes of the buffers, starting at offset. It returns the number
// of bytes taken, and whether any remain.
func (w *tlsWriter) writeStep(buffers net.Buffers, offset int) (size int, more bool) {
	for _, b := range buffers {
		skip := min(offset, len(b))
		b, offset = b[skip:], offset-skip
		taken := min(len(b), maxCorked-size)
		w.step = append(w.step, b[:taken])
		size += taken
		more = more || taken < len(b)
	}
	w.encrypt(w.step, func(records []byte) { _, w.err = w.c.out.WriteBuffers(net.Buffers{records}) })
	clear(w.step)
	w.step = w.step[:0]
	return size, more
}
