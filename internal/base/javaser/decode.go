// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"cmp"
	"errors"
	"fmt"
	"io"
)

// A Decoder reads values from a Java object stream. It is not safe for concurrent use.
type Decoder struct {
	source
	limits  Limits
	handles handleTable
	depth   int
	// spent is the estimated memory, in bytes, used by the current top-level value. Limits.Memory
	// bounds it.
	spent      int
	headerRead bool
	thrown     *Exception // the exception that aborted the current value, if any
	// forgottenErr is set if the current value refers back to a value that was evicted to save
	// memory.
	forgottenErr error
	cache        classCache
}

// NewDecoder returns a Decoder that reads from r. It may read beyond the last value returned; see
// Decoder.Rest.
func NewDecoder(r io.Reader, l Limits) *Decoder {
	return &Decoder{source: source{r: r}, limits: l.orDefaults()}
}

// NewBytesDecoder returns a Decoder that reads the stream in b.
func NewBytesDecoder(b []byte, l Limits) *Decoder {
	return &Decoder{source: source{buf: b}, limits: l.orDefaults()}
}

// Decode decodes b, which must be a stream with exactly one value.
func Decode(b []byte, l Limits) (Value, error) { return NewBytesDecoder(nil, l).Whole(b) }

// Whole discards the Decoder's current stream and decodes b, which must be a stream with exactly
// one value. For many similar streams it is cheaper than Decode, because the Decoder reuses the
// class descriptions that it has already seen.
func (d *Decoder) Whole(b []byte) (Value, error) {
	d.source = source{buf: b}
	d.handles.reset()
	d.headerRead, d.thrown = false, nil
	v, err := d.Next()
	if err != nil {
		return nil, err
	}
	if n := len(b) - d.at; n > 0 {
		return nil, fmt.Errorf("%w: %d bytes behind the object", ErrFormat, n)
	}
	return v, nil
}

// Next returns the next top-level value: an object of any kind, nil, a Block, a Reset or an
// *Exception.
//
// It returns io.EOF if the stream ends between two values, and an error that wraps
// io.ErrUnexpectedEOF if it ends inside a value. After ErrForgotten only the current value is lost,
// and Next can be called again. All other errors are permanent.
func (d *Decoder) Next() (Value, error) {
	if d.err == nil {
		d.header()
	}
	d.spent, d.depth, d.forgottenErr = 0, 0, nil
	if d.atEnd() {
		return nil, io.EOF
	}
	v := d.content(d.byte(), true)
	// If the writer failed in the middle of the value, return its exception instead.
	if d.thrown != nil && d.err == errWriterAborted {
		v, d.thrown, d.err = d.thrown, nil, nil
	}
	// Keep the value's handles for later references, evicting older ones if necessary.
	if d.err == nil && !d.handles.finishValue(d.spent, d.limits.Retained) {
		d.fail(fmt.Errorf("%w: %d bytes are referred to again and again and can't be forgotten, at most %d are allowed; the writer never resets its stream",
			ErrLimit, d.handles.pinnedCost, d.limits.Retained))
	}
	if err := cmp.Or(d.err, d.forgottenErr); err != nil {
		return nil, fmt.Errorf("byte %d: %w", d.offset(), err)
	}
	return v, nil
}

// Rest returns the bytes that the Decoder has buffered but not yet decoded.
func (d *Decoder) Rest() []byte { return d.buf[d.at:] }

// Offset returns the number of bytes decoded so far.
func (d *Decoder) Offset() int64 { return d.offset() }

func (d *Decoder) header() {
	if d.headerRead {
		return
	}
	d.headerRead = true
	if b := d.take(len(header)); b != nil && string(b) != header {
		d.failf("it starts with % x instead of % x", b, header)
	}
}

// atEnd reports whether the stream ends cleanly at the current position.
func (d *Decoder) atEnd() bool {
	if d.err != nil || d.fill(1) {
		return false
	}
	if errors.Is(d.err, io.ErrUnexpectedEOF) {
		d.err = nil
		if d.r == nil || d.at == len(d.buf) {
			return true
		}
	}
	return false
}

// charge counts n bytes against Limits.Memory, and must be called before they are allocated. It
// returns false if the limit is exceeded or decoding has already failed.
func (d *Decoder) charge(n int) bool {
	if n < 0 || n > d.limits.Memory-d.spent {
		d.fail(fmt.Errorf("%w: one value needs more than %d bytes of memory", ErrLimit, d.limits.Memory))
		return false
	}
	d.spent += n
	return d.err == nil
}

// enter increments the nesting depth, and returns false if it exceeds Limits.Depth or decoding has
// already failed.
func (d *Decoder) enter() bool {
	if d.depth >= d.limits.Depth {
		d.fail(fmt.Errorf("%w: values nest deeper than %d", ErrLimit, d.limits.Depth))
	}
	d.depth++
	return d.err == nil
}

// content reads the value that starts with tag. top is true for a top-level value, the only place
// where a reset is allowed.
func (d *Decoder) content(tag byte, top bool) Value {
	if d.err != nil || !d.enter() {
		return nil
	}
	defer func() { d.depth-- }()
	switch tag {
	case tcNull:
		return nil
	case tcReference:
		return d.reference()
	case tcString, tcLongString:
		return d.newString(tag)
	case tcObject:
		return d.object()
	case tcArray:
		return d.array()
	case tcEnum:
		return d.enum()
	case tcClass:
		c := d.classDesc()
		if c == nil {
			d.failf("a Class object without a class")
		}
		r := &ClassRef{c}
		d.handle(r)
		return r
	case tcClassDesc, tcProxyClassDesc:
		return d.newClass(tag)
	case tcBlockData, tcBlockDataLong:
		return d.block(tag)
	case tcReset:
		if top {
			d.handles.reset()
			return Reset{}
		}
	case tcException:
		return d.exception()
	}
	d.failf("tag %02x where a value should be", tag)
	return nil
}

// errWriterAborted unwinds the decoding of a value whose writer failed partway. Next replaces it
// with the Exception.
var errWriterAborted = errors.New("the writer failed")

// exception reads the exception that stopped the writer, which can appear anywhere inside a value.
// The partly read value is dropped. Nothing can refer to it afterwards, because an exception resets
// the handles.
func (d *Decoder) exception() Value {
	if d.thrown != nil {
		d.failf("an exception within an exception")
		return nil
	}
	d.thrown = &Exception{}
	d.handles.reset()
	v := d.content(d.byte(), false)
	d.handles.reset()
	d.thrown.Thrown = v
	d.fail(errWriterAborted)
	return nil
}

// handle assigns v the next handle, the number by which later back references identify it.
func (d *Decoder) handle(v Value) {
	if d.charge(costNode) {
		d.handles.add(v)
	}
}

// reference reads a back reference and returns the value that it refers to. If that value has been
// evicted to save memory, it returns nil and sets d.forgottenErr. Decoding continues, so that the
// rest of the enclosing value is still consumed.
func (d *Decoder) reference() Value {
	n := d.int32()
	if d.err != nil {
		return nil
	}
	v, known := d.handles.get(n - firstHandle)
	switch {
	case !known:
		d.failf("a reference to %#x, of which nothing has the number", n)
	case v == nil:
		d.forgottenErr = fmt.Errorf("%w: a reference to %#x, when more than %d bytes had to be kept; the writer never resets its stream", ErrForgotten, n, d.limits.Retained)
	}
	return v
}

func (d *Decoder) newString(tag byte) *String {
	s := &String{}
	d.handle(s)
	s.S = d.utf(tag == tcLongString)
	return s
}

// utf reads a length-prefixed string. The length has 64 bits if long is true, and otherwise 16.
func (d *Decoder) utf(long bool) string {
	if long {
		return d.utfOf(d.int64())
	}
	return d.utfOf(int64(d.uint16()))
}

func (d *Decoder) utfOf(n int64) string {
	if n < 0 || n > int64(d.limits.Memory) {
		d.fail(fmt.Errorf("%w: a string declares %d bytes", ErrLimit, n))
	}
	if !d.charge(int(n)) {
		return ""
	}
	if n <= minRead { // the common case: convert straight from the read buffer
		b := d.take(int(n))
		if plainASCII(b) {
			return string(b)
		}
		return d.text(b)
	}
	// A long string is copied before it is converted, so charge for it twice.
	b := d.bytes(int(n))
	if d.err != nil || !d.charge(int(n)) {
		return ""
	}
	return d.text(b)
}

func (d *Decoder) text(b []byte) string {
	out, err := fromModified(make([]byte, 0, len(b)), b)
	if err != nil {
		d.fail(err)
	}
	return string(out)
}

func plainASCII(b []byte) bool {
	for _, c := range b {
		if c >= 0x80 {
			return false
		}
	}
	return true
}

// stringValue reads a string, or a reference to a string, as used for field types and enum
// constants. The argument describes the string in error messages.
func (d *Decoder) stringValue(what string) *String {
	switch tag := d.byte(); {
	case d.err != nil:
	case tag == tcString || tag == tcLongString:
		return d.newString(tag)
	case tag == tcReference:
		if s, ok := d.reference().(*String); ok || d.err != nil {
			return s
		}
		d.failf("%s refers to something that is no string", what)
	default:
		d.failf("tag %02x where %s should be", tag, what)
	}
	return nil
}

func (d *Decoder) block(tag byte) Value {
	n := 0
	if tag == tcBlockData {
		n = int(d.byte())
	} else {
		n = d.int32()
	}
	if n < 0 || !d.charge(n+costNode) {
		d.failf("a block of %d bytes", n)
		return nil
	}
	return Block(d.bytes(n))
}
