// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"lateral/internal/base/borrow"
)

// The size limits of a request. Unauthenticated clients have lower limits, as in Redis's
// processMultibulkBuffer: a password is short, and any host that can connect can make the server
// allocate this much.
const (
	MaxInline  = 64 << 10  // bytes of a line: inline requests, lengths (Redis: PROTO_INLINE_MAX_SIZE)
	MaxBulk    = 512 << 20 // bytes of an argument (Redis: proto-max-bulk-len)
	MaxArgs    = 1 << 20   // arguments (Redis: 1024*1024 for the multibulk length)
	MaxRequest = 1 << 30   // bytes of a request (Redis: client-query-buffer-limit)

	UnauthenticatedArgs    = 10       // arguments before login, as in Redis
	UnauthenticatedBulk    = 16 << 10 // bytes of an argument before login, as in Redis
	UnauthenticatedRequest = 32 << 10 // bytes of a request before login; Redis allows 10 arguments of 16 KiB

	initialBufferSize = 16 << 10  // bytes of a connection's first buffer (Redis: PROTO_IOBUF_LEN)
	maxKeptSize       = 256 << 10 // the largest buffer that is kept between requests
	maxKeptArgs       = 4 << 10   // the largest argument list that is kept between requests
	argumentCost      = 24        // bytes for the slice of an argument
	minArgumentSize   = len("$0\r\n\r\n")
	// limitedGrowth is the factor by which a large request's buffer grows when Limit is set. Large
	// steps leave fewer discarded buffers, which also count against the memory limit.
	limitedGrowth   = 8
	unauthenticated = "unauthenticated" // the word that Redis uses in these error messages
)

// ErrProtocol is wrapped by every error about malformed requests. The rest of the error text
// is what Redis answers before it closes the connection.
var ErrProtocol = errors.New("protocol error")

// A Reader reads requests from a stream. The zero Reader is ready to use; it is not safe for
// concurrent use.
type Reader struct {
	// Unauthenticated applies the lower limits for clients that have not logged in.
	Unauthenticated bool
	// Arrived counts the bytes read so far.
	Arrived int64
	// SawInline is set once a request has arrived as a line of text instead of a RESP array.
	SawInline bool
	// Limit, unless it is 0, limits both the bytes of a request and the memory for its argument
	// slices, in addition to MaxRequest. Next skips a larger request.
	Limit int
	// Extra, if it is not nil, returns the bytes by which a request may currently exceed Limit.
	Extra func() int
	// Room, if it is not nil, is the memory budget that must allow each growth of the buffer.
	Room Room
	// Admit, if it is not nil, is called after Room before a large buffer is allocated. If it
	// returns an error, Next skips the request and returns that error.
	Admit func(size int) error

	buf  []byte
	r, w int // received and not consumed: buf[r:w]

	// The state of the partly parsed request. Offsets are relative to r.
	argsLeft int // the number of arguments still to read; negative before the header is read
	pos      int // the offset of the next byte to parse
	bulk     int // the length of the next argument; negative if not known yet
	extra    int // the result of Extra, if the request has needed it
	count    int // the total number of arguments

	// why the request is being skipped, or nil; while skipping, pos is 0 and argsLeft excludes the
	// current argument
	refusal error
	toSkip  int // the bytes of the current argument that remain to be skipped

	args [][]byte

	leading leadingRequest
}

// Fill reads once from in into the buffer, and invalidates the arguments of earlier requests. It
// returns the read's error if no bytes arrived. After ErrNoBufferMemory it may be called again.
func (p *Reader) Fill(in io.Reader) error {
	if p.args = p.args[:0]; cap(p.args) > maxKeptArgs {
		p.args = nil
	}
	p.endLeading()
	borrow.Release(p.buf[:p.r])
	if err := p.makeRoom(); err != nil {
		return err
	}
	// Do not read yet. The buffer is nearly full, and Next will free it by skipping the refused
	// request.
	if p.refusal != nil && p.Buffered() > 0 && len(p.buf)-p.w < initialBufferSize/4 {
		return nil
	}
	n, err := in.Read(p.buf[p.w:])
	p.w += n
	if p.Arrived += int64(n); n > 0 {
		return nil
	}
	if err == io.EOF && p.w == 0 && len(p.buf) == initialBufferSize {
		firstBuffers.Put((*[initialBufferSize]byte)(p.buf))
		p.buf = nil
	}
	return err
}

// firstBuffers pools the initial buffers of finished streams. They would otherwise be most of the
// garbage of a short connection.
var firstBuffers = sync.Pool{New: func() any { return new([initialBufferSize]byte) }}

func newBuffer(size int) []byte {
	if size == initialBufferSize {
		return firstBuffers.Get().(*[initialBufferSize]byte)[:]
	}
	return make([]byte, size)
}

// Buffered returns the number of bytes that have arrived but are not consumed yet.
func (p *Reader) Buffered() int { return p.w - p.r }

// AppendBuffered appends the unconsumed bytes to b. Another Reader can continue the stream from
// them, unless Skipping reports true.
func (p *Reader) AppendBuffered(b []byte) []byte { return append(b, p.buf[p.r:p.w]...) }

// Skipping reports whether the reader is in the middle of discarding a request that is too large.
func (p *Reader) Skipping() bool { return p.refusal != nil }

// Large reports whether the buffer is too large to keep between requests. The next Fill frees a
// large buffer if it is empty.
func (p *Reader) Large() bool { return cap(p.buf) > maxKeptSize }

// Size returns the bytes of the buffer, plus the memory that the current request's argument slices
// will need if there are many.
func (p *Reader) Size() int { return p.sizeWith(cap(p.buf)) }

func (p *Reader) sizeWith(buffer int) int {
	// Count the argument slices only if there are many. Also leave them out before the first
	// argument's header is read: the request has not been checked against Limit yet, and may still
	// be skipped.
	if p.pos == 0 || p.count <= maxKeptArgs || (p.Limit > 0 && p.bulk < 0 && p.argsLeft == p.count) {
		return buffer
	}
	return buffer + min(p.count, buffer/minArgumentSize)*argumentCost
}

// Shrink frees the buffer if most of it is unused. The arguments of earlier requests stay valid.
func (p *Reader) Shrink() {
	have := p.Buffered()
	if p.r == 0 && have > 0 { // The buffer has grown for the request that is still arriving.
		return
	}
	p.endLeading()
	if have <= cap(p.buf)/4 {
		p.buf, p.args = bytes.Clone(p.buf[p.r:p.w]), nil
		p.r, p.w = 0, have
	}
}

// makeRoom ensures free space at the end of the buffer, by moving its contents or growing it. The
// buffer stays proportional to the bytes that have arrived: about twice as large at most, or
// limitedGrowth times if Limit is set.
func (p *Reader) makeRoom() error {
	have := p.w - p.r
	switch {
	case have == 0 && p.Large():
		p.buf, p.args, p.r, p.w = nil, nil, 0, 0 // drop args too, since they point into the buffer
	case have == 0:
		p.r, p.w = 0, 0
	case p.r > 0 && len(p.buf)-p.w < initialBufferSize:
		copy(p.buf, p.buf[p.r:p.w])
		p.r, p.w = 0, have
	}
	if len(p.buf)-p.w >= initialBufferSize/4 {
		return nil
	}
	// The buffer must grow. After a refusal by Room the caller can retry; a refusal by Admit skips
	// the request.
	size := p.nextSize()
	if p.Room != nil {
		granted := p.Room.Reserve(p.sizeWith(size))
		if !granted {
			return ErrNoBufferMemory
		}
	}
	if p.Admit != nil && size > maxKeptSize && p.pos > 0 {
		if err := p.Admit(p.sizeWith(size)); err != nil {
			p.refuse(err)
			return nil
		}
	}
	grown := p.leading.newBuffer(size)
	borrow.Copy(grown, borrow.String(p.buf[p.r:p.w]))
	p.buf, p.r, p.w = grown, 0, have
	return nil
}

// nextSize returns the next size of the buffer: twice the buffered bytes, or a step towards the
// expected size of a large request. The size stays within Limit, plus space for one read.
func (p *Reader) nextSize() int {
	have := p.Buffered()
	size := max(initialBufferSize, 2*have)
	if expected := p.Expected(); expected > maxKeptSize {
		// Compute the steps by dividing down from the final size. That leaves less garbage than
		// multiplying up, because the last step is a full one.
		growth := 2
		if p.Limit > 0 {
			growth = limitedGrowth
		}
		size = expected + initialBufferSize
		for size > growth*(have+initialBufferSize) {
			size = (size + growth - 1) / growth
		}
	}
	if p.Limit > 0 {
		size = min(size, max(have, p.Limit+p.extra)+initialBufferSize)
	}
	return size
}

// Expected estimates the final size of the request being read, or returns 0. If only a few
// arguments remain, they are assumed to be short options. If many remain, they are assumed to
// resemble the arguments so far.
func (p *Reader) Expected() int {
	const options = 8
	if p.pos == 0 || p.Skipping() {
		return 0
	}
	known, begun := p.pos+max(p.bulk, 0), p.count-p.argsLeft+1
	if p.argsLeft <= options {
		return max(known, p.Buffered())
	}
	expected := min(int64(known)*int64(p.count)/int64(begun), MaxRequest)
	return max(int(expected+expected/64), p.Buffered()+p.Buffered()/4)
}

// Next returns the next request if it has arrived completely. The arguments point into the buffer,
// and stay valid until the next Fill. An empty line yields ok with no arguments. A LimitError
// reports a request that was skipped. After any other error, the stream cannot be read further.
func (p *Reader) Next() (args [][]byte, ok bool, err error) {
	if p.r == p.w {
		return nil, false, nil
	}
	if p.Skipping() {
		return nil, false, p.skip()
	}
	// At the start of a request, try the inline format and the fast path.
	if p.pos == 0 {
		p.argsLeft, p.bulk, p.count = -1, -1, 0
		if p.buf[p.r] != '*' {
			return p.readInline()
		}
		if args := p.readSmallRequest(); args != nil {
			return args, true, nil
		}
	}
	// Otherwise parse as far as the data allows. The state in p lets the next call continue from
	// there.
	if p.argsLeft < 0 {
		if ok, err := p.readArrayHeader(); !ok || err != nil {
			return nil, false, err
		}
	}
	for p.argsLeft > 0 {
		if ok, err := p.readArgument(); !ok || err != nil {
			return nil, false, err
		}
	}
	return p.takeArguments(), true, nil
}

// takeArguments parses a complete request a second time, to build its argument slices. Keeping the
// slices of a million arguments during the first pass would take more memory than the arguments
// themselves.
func (p *Reader) takeArguments() [][]byte {
	first := len(p.args)
	p.args = slices.Grow(p.args, p.count)
	_, at, _ := p.readNumber(1, "")
	for range p.count {
		size, from, _ := p.readNumber(at+1, "")
		end := p.r + from + int(size)
		p.args = append(p.args, p.buf[p.r+from:end:end])
		at = from + int(size) + 2
	}
	if p.r == 0 && p.count > 0 {
		p.leading.name, p.leading.size = &p.args[first], p.pos
	}
	p.consume(p.pos)
	return p.args[first:len(p.args):len(p.args)]
}

// readSmallRequest is the fast path for a small, well-formed request that has arrived completely,
// as nearly all do. It saves no state for continuing later, and returns nil for any other request.
func (p *Reader) readSmallRequest() [][]byte {
	n, b := parseShortLength(p.buf[p.r:p.w], '*')
	if n <= 0 || n > maxKeptArgs || p.Unauthenticated {
		return nil
	}
	args := p.args
	for range n {
		var size int
		if size, b = parseShortLength(b, '$'); size < 0 || len(b) < size+2 {
			return nil
		}
		args, b = append(args, b[:size:size]), b[size+2:]
	}
	p.args, p.r = args, p.w-len(b)
	return args[len(args)-n : len(args) : len(args)]
}

// parseShortLength parses a line that consists of mark and up to four digits, such as "$12\r\n". It
// returns -1 for anything else.
func parseShortLength(b []byte, mark byte) (n int, rest []byte) {
	if len(b) < 4 || b[0] != mark {
		return -1, nil
	}
	i := 1
	for ; i < min(len(b)-2, 5) && b[i]-'0' <= 9; i++ {
		n = n*10 + int(b[i]-'0')
	}
	if i == 1 || b[i] != '\r' || b[1] == '0' && i > 2 {
		return -1, nil
	}
	return n, b[i+2:]
}

func (p *Reader) consume(n int) {
	p.r += n
	p.pos = 0
}

// readArrayHeader reads "*n\r\n". ok is false if the line is incomplete.
func (p *Reader) readArrayHeader() (ok bool, err error) {
	n, used, err := p.readNumber(1, "multibulk")
	if used == 0 || err != nil {
		return false, err
	}
	most := MaxArgs
	if p.Unauthenticated {
		most = UnauthenticatedArgs
	}
	if n > int64(most) {
		if p.Unauthenticated {
			return false, fmt.Errorf("%w: %s multibulk length", ErrProtocol, unauthenticated)
		}
		return false, fmt.Errorf("%w: invalid multibulk length", ErrProtocol)
	}
	p.argsLeft, p.pos, p.extra = int(max(n, 0)), used, 0
	p.count = p.argsLeft
	return true, nil
}

// readArgument reads "$n\r\n" and the n bytes that follow. ok is false if they are incomplete.
func (p *Reader) readArgument() (ok bool, err error) {
	if p.bulk < 0 {
		n, used, err := p.readBulkHeader()
		if used == 0 || err != nil {
			return false, err
		}
		p.bulk, p.pos = n, used
		fits := p.withinLimit(max(used+n, p.count*argumentCost))
		if !fits {
			p.refuse(LimitError(fmt.Sprintf("OOM the request exceeds the %d KiB that maxmemory allows per request: %s", (p.Limit+p.extra)>>10, Remedy)))
			return false, p.skip()
		}
	}
	if p.w-p.r < p.pos+p.bulk+2 {
		return false, nil
	}
	// Like Redis, skip CR LF without checking it.
	p.pos += p.bulk + 2
	p.bulk = -1
	p.argsLeft--
	return true, nil
}

// withinLimit reports whether the request may grow to size bytes.
func (p *Reader) withinLimit(size int) bool {
	if p.Limit == 0 {
		return true
	}
	if size > p.Limit+p.extra && p.Extra != nil {
		p.extra = p.Extra()
	}
	return size <= p.Limit+p.extra
}

// readBulkHeader reads "$n\r\n". used is the offset after the line, or 0 if the line is incomplete.
func (p *Reader) readBulkHeader() (size, used int, err error) {
	if p.r+p.pos == p.w {
		return 0, 0, nil
	}
	if c := p.buf[p.r+p.pos]; c != '$' {
		return 0, 0, fmt.Errorf("%w: expected '$', got '%s'", ErrProtocol, printable(c))
	}
	n, used, err := p.readNumber(p.pos+1, "bulk")
	if used == 0 || err != nil {
		return 0, 0, err
	}
	if p.Unauthenticated && (n > UnauthenticatedBulk || int64(used)+n > UnauthenticatedRequest) {
		return 0, 0, fmt.Errorf("%w: %s bulk length", ErrProtocol, unauthenticated)
	}
	if n < 0 || n > MaxBulk || int64(used)+n > MaxRequest {
		return 0, 0, fmt.Errorf("%w: invalid bulk length", ErrProtocol)
	}
	return int(n), used, nil
}

// refuse starts skipping the request that is being read.
func (p *Reader) refuse(why error) {
	p.refusal, p.toSkip, p.pos = why, p.pos, 0
	if p.bulk >= 0 {
		p.toSkip += p.bulk + 2
		p.argsLeft--
	}
}

// skip discards the buffered part of a refused request, and returns the refusal once the whole
// request has been discarded. Closing the connection instead would not work, because a client that
// is still sending would not read the error.
func (p *Reader) skip() error {
	for {
		n := min(p.toSkip, p.Buffered())
		p.consume(n)
		p.toSkip -= n
		if p.toSkip > 0 {
			return nil
		}
		if p.argsLeft == 0 {
			refusal := p.refusal
			p.refusal = nil
			return refusal
		}
		size, used, err := p.readBulkHeader()
		if used == 0 || err != nil {
			return err
		}
		p.toSkip = used + size + 2
		p.argsLeft--
	}
}

// readNumber reads a decimal number that begins at offset start and ends with CR LF. used is the
// offset after the line, or 0 if the line is incomplete.
func (p *Reader) readNumber(start int, what string) (n int64, used int, err error) {
	b := p.buf[p.r+start : p.w]
	end := bytes.IndexByte(b, '\r')
	if end < 0 || end+1 == len(b) {
		if len(b) > p.maxLineLength() {
			return 0, 0, fmt.Errorf("%w: too big %s count string", ErrProtocol, map[string]string{"multibulk": "mbulk", "bulk": "bulk"}[what])
		}
		return 0, 0, nil
	}
	n, ok := ParseInt(b[:end])
	if !ok {
		return 0, 0, fmt.Errorf("%w: invalid %s length", ErrProtocol, what)
	}
	return n, start + end + 2, nil
}

func (p *Reader) maxLineLength() int {
	if p.Unauthenticated {
		return UnauthenticatedBulk
	}
	return MaxInline
}

func printable(c byte) string {
	if c < ' ' || c > '~' {
		return fmt.Sprintf(`\x%02x`, c)
	}
	return string(rune(c))
}

// ParseInt reads a decimal as Redis does (string2ll): no plus sign, no leading
// zero, no space.
func ParseInt(b []byte) (n int64, ok bool) {
	if len(b) == 0 || len(b) > 20 {
		return 0, false
	}
	digits, negative := b, b[0] == '-'
	if negative {
		digits = b[1:]
	}
	if len(digits) == 0 || digits[0] == '0' && (len(digits) > 1 || negative) {
		return 0, false
	}
	var u uint64
	for _, c := range digits {
		if c < '0' || c > '9' || u > (1<<64-1-9)/10 && !digitFits(u, c) {
			return 0, false
		}
		u = u*10 + uint64(c-'0')
	}
	switch {
	case negative && u <= 1<<63:
		return -int64(u), true // also correct for 1<<63, which negates to itself
	case negative || u > 1<<63-1:
		return 0, false
	}
	return int64(u), true
}

// digitFits reports whether u still fits in 64 bits after the digit c is appended.
func digitFits(u uint64, c byte) bool { return u <= (1<<64-1-uint64(c-'0'))/10 }
