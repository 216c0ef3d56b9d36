// SPDX-License-Identifier: Apache-2.0

package wire

import "bytes"

// Headroom is the number of free bytes before the request in the buffer that Surrender returns.
const Headroom = 128

// A leadingRequest describes the request for which a large buffer was allocated, and which is
// therefore at the start of that buffer. The caller can take over its memory with Surrender,
// instead of copying the request.
type leadingRequest struct {
	// Headroom free bytes followed by the buffer; nil if there is no leading request
	memory []byte
	// identifies the request by its first argument, once it has arrived completely
	name        *[]byte
	size        int
	surrendered bool
}

func (l *leadingRequest) newBuffer(size int) []byte {
	*l = leadingRequest{}
	if size <= maxKeptSize {
		return newBuffer(size)
	}
	l.memory = make([]byte, Headroom+size)
	return l.memory[Headroom:]
}

// CanSurrender reports whether args, a result of Next, is a large request whose memory Surrender
// can hand over.
func (p *Reader) CanSurrender(args [][]byte) bool {
	return p.leading.memory != nil && p.leading.name == &args[0] && !p.leading.surrendered
}

// Surrender hands the memory of a large request to the caller, which may overwrite and keep it.
// CanSurrender must have returned true for that request. The result is an empty slice whose
// capacity covers Headroom bytes followed by the request. The arguments of other requests stay
// valid.
func (p *Reader) Surrender() []byte {
	p.leading.surrendered = true
	return p.leading.memory[: 0 : Headroom+p.leading.size]
}

// Surrendered reports whether the memory of args, a result of Next, has been handed over by
// Surrender.
func (p *Reader) Surrendered(args [][]byte) bool {
	return p.leading.surrendered && len(args) > 0 && p.leading.name == &args[0]
}

// endLeading forgets the large request at the start of the buffer, before consumed bytes are reused
// or freed. If the caller has taken over its memory with Surrender, the unconsumed bytes move to a
// new buffer.
func (p *Reader) endLeading() {
	if p.r == 0 { // the request is still arriving
		return
	}
	if p.leading.surrendered {
		p.buf, p.args = bytes.Clone(p.buf[p.r:p.w]), nil
		p.r, p.w = 0, len(p.buf)
	}
	p.leading = leadingRequest{}
}
