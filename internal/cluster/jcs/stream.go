// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
)

// Limits of a connection, in addition to those of its streams (javaser.Limits).
const (
	// MaxFrame limits the size of a message in bytes. It allows for the largest value, which can
	// grow by half in Java's modified UTF-8, plus 1 MiB for the rest of the message.
	MaxFrame = cache.MaxValue/2*3 + 1<<20

	maxRegionName = 1 << 10 // bytes: the same limit as cache.MaxRegion
	maxNames      = 4096    // bounds a Writer's cache of region names
	maxKeptFrame  = 1 << 20 // bytes: a larger read buffer is released after its message
)

const (
	streamHead = "\xac\xed\x00\x05" // the header of a Java object stream
	frameHead  = 4                  // size of a frame's int32 length prefix
)

// A SkippedError reports that one message was invalid and has been skipped. The message was read to
// its end, so the connection remains usable.
type SkippedError struct{ Err error }

func (e *SkippedError) Error() string { return e.Err.Error() }
func (e *SkippedError) Unwrap() error { return e.Err }

// peerLimits applies to all streams from peers. It denies classes that are typical of
// deserialization attacks. JCS 2 to 4 deny the first three by default
// (jcs.serialization.class.blacklist), and the other two are similar. JCS 1.3 denies none, so
// without this list Lateral could pass such objects to it, in the reply to a get or in a change
// relayed from another JCS version.
var peerLimits = javaser.Limits{Deny: []string{
	"org.codehaus.groovy.runtime.", "org.apache.commons.collections.functors.", "org.apache.xalan",
	"org.apache.commons.collections4.functors.", "com.sun.org.apache.xalan.",
}}

// LooksLikeJCS reports whether the first bytes of a connection look like JCS: a Java object stream,
// or the length of a frame.
func LooksLikeJCS(head [4]byte) bool {
	n := binary.BigEndian.Uint32(head[:])
	return string(head[:]) == streamHead || n > 0 && n <= MaxFrame
}

// A Reader reads messages from a connection of any generation. It must be used by one
// goroutine only.
type Reader struct {
	// in buffers a connection that uses length-prefixed frames. It is nil for JCS 1.3 and 2.
	in     *bufio.Reader
	frames *javaser.Decoder // frames decodes each frame. It is nil for JCS 1.3 and 2.
	// stream decodes a connection that is one long Java stream (JCS 1.3 and 2). It is nil if the
	// connection uses frames.
	stream *javaser.Decoder
	ser    Serializer
	buf    []byte
}

// NewReader returns a Reader for the messages on an incoming connection. head holds the bytes
// already read from conn. It must include the first four, which show whether the connection is one
// Java stream (JCS 1.3 and 2) or a series of frames (JCS 3 and 4). s decompresses or decrypts the
// frames.
func NewReader(conn io.Reader, head []byte, s Serializer) *Reader {
	in := io.MultiReader(bytes.NewReader(head), conn)
	if len(head) >= 4 && string(head[:4]) == streamHead {
		return &Reader{stream: javaser.NewDecoder(in, peerLimits)}
	}
	return &Reader{in: bufio.NewReaderSize(in, 64<<10), frames: javaser.NewBytesDecoder(nil, peerLimits), ser: s}
}

// Framed reports whether each message is a length-prefixed frame, as in JCS 3 and 4.
func (r *Reader) Framed() bool { return r.stream == nil }

// Next returns the next message. It returns io.EOF if the connection closes between two messages.
// After any error other than a SkippedError, the connection is unusable.
func (r *Reader) Next() (*Message, error) {
	for {
		v, err := r.next()
		if err != nil {
			return nil, err
		}
		switch v := v.(type) {
		case javaser.Reset:
			continue
		case *javaser.Exception:
			return nil, &SkippedError{fmt.Errorf("%w: the sender failed while it wrote: %s", ErrProtocol, describeValue(v))}
		}
		m, err := ParseMessage(v)
		if err != nil {
			return nil, &SkippedError{err}
		}
		return m, nil
	}
}

func (r *Reader) next() (javaser.Value, error) {
	if r.stream != nil {
		v, err := r.stream.Next()
		if errors.Is(err, javaser.ErrForgotten) {
			err = &SkippedError{err}
		}
		return v, err
	}
	var err error
	if r.buf, err = readFrame(r.in, r.buf); err != nil {
		return nil, err
	}
	v, err := openFrame(r.frames, r.buf, &r.ser)
	if cap(r.buf) > maxKeptFrame {
		r.buf = nil
	}
	if err != nil {
		return nil, &SkippedError{err}
	}
	return v, nil
}

func openFrame(d *javaser.Decoder, b []byte, s *Serializer) (javaser.Value, error) {
	b, err := s.Open(b)
	if err != nil {
		return nil, err
	}
	return d.Whole(b)
}

// readFrame reads one frame into buf. The buffer grows as data arrives, so that a false length
// prefix cannot force a large allocation.
func readFrame(in io.Reader, buf []byte) ([]byte, error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return buf, err
	}
	n := int(int32(binary.BigEndian.Uint32(head[:])))
	if n <= 0 || n > MaxFrame {
		return buf, fmt.Errorf("%w: a frame declares %d bytes, 1 to %d are allowed", ErrProtocol, n, MaxFrame)
	}
	buf = buf[:0]
	for len(buf) < n {
		have := len(buf)
		piece := min(n-have, max(64<<10, have))
		buf = slices.Grow(buf, piece)[:have+piece]
		if _, err := io.ReadFull(in, buf[have:]); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return buf[:have], err
		}
	}
	return buf, nil
}

// A Writer encodes messages for a connection to a peer of one generation. It must be used by
// one goroutine only.
type Writer struct {
	g          *Generation
	reset      int // see Generation.ResetEvery
	ser        Serializer
	enc        *javaser.Encoder
	sent       int  // messages since the stream began or was reset
	headerSent bool // Encode has already returned the stream header
	needsReset bool // a failed message assigned object handles that the peer never received
	names      map[string]*javaser.String
	out        []byte
}

// NewWriter returns a Writer for JCS version g. For JCS 3 and 4, s compresses or encrypts each
// message.
func NewWriter(g *Generation, s Serializer) *Writer {
	return &Writer{g: g, reset: g.ResetEvery, ser: s, enc: javaser.NewEncoder(), names: map[string]*javaser.String{}}
}

// Encode returns the bytes to write to the connection for m. They always form a whole message, so
// one write sends a frame in one piece. The bytes are valid until the next call. After an error m
// must be dropped, but the connection remains usable.
func (w *Writer) Encode(m *Message) ([]byte, error) {
	o, err := w.message(m)
	if err != nil {
		return nil, err
	}
	if w.g.Framed {
		w.out, err = appendFrame(w.out[:0], w.enc, o, &w.ser)
		return w.out, err
	}
	// An unframed connection is one long stream. Start it with the header. Reset it periodically,
	// and after a failed message, so that both sides agree on the object handles.
	switch {
	case !w.headerSent:
		w.enc.Restart(nil)
	case w.needsReset || w.sent >= w.reset:
		w.enc.Encode(javaser.Reset{})
		w.sent, w.needsReset = 0, false
	}
	err = w.enc.Encode(o)
	out := w.enc.Take()
	if err != nil {
		w.needsReset = true
		return nil, err
	}
	w.sent++
	w.headerSent = true
	return out, nil
}

// message builds the Java object for m in the Writer's generation. It reuses one string object per
// region name, so that the stream can write a back reference instead of repeating the name.
func (w *Writer) message(m *Message) (*javaser.Object, error) {
	c := *m
	c.Gen = w.g
	if c.regionString == nil {
		if c.regionString = w.names[m.Region]; c.regionString == nil {
			if len(w.names) >= maxNames {
				clear(w.names)
			}
			c.regionString = &javaser.String{S: m.Region}
			w.names[m.Region] = c.regionString
		}
	}
	return c.Object()
}

// appendFrame serializes v, wraps it with s, and appends it to dst with a length prefix.
func appendFrame(dst []byte, enc *javaser.Encoder, v javaser.Value, s *Serializer) ([]byte, error) {
	// Reserve the length prefix. It is filled in once the size is known.
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0)
	if s.Standard() {
		enc.Restart(dst)
		if err := enc.Encode(v); err != nil {
			return dst[:at], err
		}
		dst = enc.Take()
	} else {
		enc.Restart(nil)
		err := enc.Encode(v)
		if err == nil {
			dst, err = s.Seal(dst, enc.Take())
		}
		if err != nil {
			return dst[:at], err
		}
	}
	n := len(dst) - at - frameHead
	if n > MaxFrame {
		return dst[:at], fmt.Errorf("%w: a frame of %d bytes, at most %d are allowed", cache.ErrTooLarge, n, MaxFrame)
	}
	binary.BigEndian.PutUint32(dst[at:], uint32(n))
	return dst, nil
}

// AppendReply serializes the reply v and appends it to dst. v is an element, a map or a set, or nil
// for a miss. If framed is true the reply is a length-prefixed frame, and otherwise a complete Java
// stream.
func AppendReply(dst []byte, framed bool, s *Serializer, v javaser.Value) ([]byte, error) {
	if framed {
		return appendFrame(dst, javaser.NewEncoder(), v, s)
	}
	b, err := javaser.Encode(v)
	if err != nil {
		return dst, err
	}
	return append(dst, b...), nil
}

// Replies reads the replies to requests from a connection. It is not safe for concurrent use.
type Replies struct {
	conn   io.Reader
	framed bool
	ser    Serializer
	rest   []byte // bytes read past the previous reply; unframed connections only
}

// NewReplies returns a reader for the replies on conn. framed must be true if the requests are sent
// as frames.
func NewReplies(conn io.Reader, framed bool, s Serializer) *Replies {
	return &Replies{conn: conn, framed: framed, ser: s}
}

// Next returns the next reply: an element, a map, a set, or nil for a miss. After an error the
// connection is unusable.
func (r *Replies) Next() (javaser.Value, error) {
	if r.framed {
		b, err := readFrame(r.conn, nil)
		if err != nil {
			return nil, err
		}
		return openFrame(javaser.NewBytesDecoder(nil, peerLimits), b, &r.ser)
	}
	d := javaser.NewDecoder(io.MultiReader(bytes.NewReader(r.rest), r.conn), peerLimits)
	v, err := d.Next()
	r.rest = slices.Clone(d.Rest())
	return v, err
}
