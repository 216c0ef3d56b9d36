// SPDX-License-Identifier: Apache-2.0

package wire

import "bytes"

// Headroom is the number of bytes that precede a request in the result of Surrender.
const Headroom = 128

// A leadingRequest is the one for which a large buffer was allocated, and which therefore begins it.
type leadingRequest struct {
	memory      []byte  // the Headroom and the buffer; nil without such a request
	name        *[]byte // its first argument, once it has arrived whole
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

// CanSurrender reports whether Surrender may be called for a result of Next.
func (p *Reader) CanSurrender(args [][]byte) bool {
	return p.leading.memory != nil && p.leading.name == &args[0] && !p.leading.surrendered
}

// Surrender returns an empty buffer that begins Headroom bytes before that request, and ends with it. The caller may
// overwrite it and keep it. The arguments of other requests stay valid.
func (p *Reader) Surrender() []byte {
	p.leading.surrendered = true
	return p.leading.memory[: 0 : Headroom+p.leading.size]
}

// Surrendered reports whether the memory of a result of Next has a new owner.
func (p *Reader) Surrendered(args [][]byte) bool {
	return p.leading.surrendered && len(args) > 0 && p.leading.name == &args[0]
}

// endLeading precedes the reuse or release of what has been consumed.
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
