// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"encoding/binary"
	"fmt"
	"io"
)

// A source supplies the bytes of a stream, from an io.Reader or a byte slice. It keeps its first
// error. Reads that fail return zero values, so callers need to check err only in loops and at the
// end.
type source struct {
	r      io.Reader // nil if buf holds the whole stream
	buf    []byte
	at     int
	before int64 // bytes already consumed and discarded from buf
	err    error
}

// minRead is the largest number of contiguous bytes that callers may request from a source that
// reads from an io.Reader.
const minRead = 16 << 10

// fill makes n bytes available in buf, and reports whether it succeeded. If s reads from an
// io.Reader, n must not exceed minRead.
func (s *source) fill(n int) bool {
	for len(s.buf)-s.at < n {
		if s.err != nil {
			return false
		}
		if s.r == nil {
			s.fail(io.ErrUnexpectedEOF)
			return false
		}
		// Move the unread bytes to the front of the buffer to make space.
		if cap(s.buf)-s.at < n || s.at == len(s.buf) {
			s.before += int64(s.at)
			if cap(s.buf) < 2*minRead {
				s.buf = append(make([]byte, 0, 2*minRead), s.buf[s.at:]...)
			} else {
				s.buf = s.buf[:copy(s.buf, s.buf[s.at:])]
			}
			s.at = 0
		}
		m, err := s.r.Read(s.buf[len(s.buf):cap(s.buf)])
		s.buf = s.buf[:len(s.buf)+m]
		if m == 0 && err != nil {
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
			s.fail(err)
		}
	}
	return true
}

func (s *source) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

func (s *source) failf(format string, args ...any) {
	s.fail(fmt.Errorf("%w: "+format, append([]any{ErrFormat}, args...)...))
}

// offset returns the number of bytes consumed so far.
func (s *source) offset() int64 { return s.before + int64(s.at) }

// take consumes and returns the next n bytes, which are valid until the next read. With a reader, n
// must not exceed minRead.
func (s *source) take(n int) []byte {
	if !s.fill(n) {
		return nil
	}
	b := s.buf[s.at : s.at+n]
	s.at += n
	return b
}

// bytes returns a copy of the next n bytes. It allocates as the data arrives, so that a false
// length cannot force a large allocation.
func (s *source) bytes(n int) []byte {
	if s.r == nil && n > len(s.buf)-s.at {
		s.fail(io.ErrUnexpectedEOF)
		return nil
	}
	out := make([]byte, 0, min(n, initialAllocLimit))
	for len(out) < n && s.err == nil {
		if s.r == nil {
			return append(out, s.take(n)...)
		}
		if s.at == len(s.buf) {
			s.fill(1)
		}
		b := s.take(min(n-len(out), len(s.buf)-s.at))
		out = append(out, b...)
	}
	return out
}

func (s *source) byte() byte {
	if b := s.take(1); b != nil {
		return b[0]
	}
	return 0
}

func (s *source) uint16() int {
	if b := s.take(2); b != nil {
		return int(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (s *source) int32() int {
	if b := s.take(4); b != nil {
		return int(int32(binary.BigEndian.Uint32(b)))
	}
	return 0
}

func (s *source) int64() int64 {
	if b := s.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b))
	}
	return 0
}
