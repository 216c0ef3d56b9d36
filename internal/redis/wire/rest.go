// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"errors"

	"lateral/internal/base/borrow"
)

// A Rest is the end of a long reply. It is written in parts as the client reads, from values that never change, so it
// takes no memory in proportion to its size.
type Rest struct {
	At   int // its place in Writer.B, behind the reply's first line; 0 if there is none
	Size int // an estimate

	write func(*Writer) error
	resp3 bool
}

// longReply is the size from which a Rest pays.
const longReply = MaxKeptBuffer

// WouldStream reports whether the end of a reply of about so many bytes should be given to Stream.
func (w *Writer) WouldStream(size int) bool { return w.Streams && size > longReply }

// Stream ends a reply whose first line has been written. Any goroutine may call write later. That should return the
// errors of CheckSize, which then say that the client has gone.
func (w *Writer) Stream(size int, write func(*Writer) error) {
	w.Rest = Rest{At: len(w.B), Size: size, write: write, resp3: w.RESP3}
}

// StreamBulk is Bulk for a string that never changes, and is the whole reply.
func (w *Writer) StreamBulk(s string) {
	w.writeHeader('$', int64(len(s)))
	w.Stream(len(s), func(w *Writer) error {
		w.sendToSink(borrow.Bytes(s))
		w.B = append(w.B, '\r', '\n')
		return nil
	})
}

// Send passes the bytes to a function that keeps none, until that returns false.
func (r Rest) Send(sink func(part []byte) bool) {
	w := Writer{B: make([]byte, 0, 2*FlushSize), RESP3: r.resp3, sink: sink}
	r.write(&w) // it fails only with the sink
	w.drain()
}

var errSink = errors.New("the rest of the reply is not wanted")

// drain empties the buffer of a Rest.
func (w *Writer) drain() (ok bool) {
	w.sendToSink(w.B)
	w.B = w.B[:0]
	return w.refusal == nil
}

func (w *Writer) sendToSink(part []byte) {
	if w.refusal != nil || len(part) == 0 {
		return
	}
	taken := w.sink(part)
	if !taken {
		w.refusal = errSink
	}
}

// bulkInParts is Bulk for a string that exceeds the buffer of a Rest. Passing it on itself would move the strings of
// all callers to the heap.
func (w *Writer) bulkInParts(s string) {
	w.writeHeader('$', int64(len(s)))
	for s != "" && w.refusal == nil {
		w.drain()
		n := min(len(s), FlushSize)
		w.B, s = append(w.B, s[:n]...), s[n:]
	}
	w.B = append(w.B, '\r', '\n')
}
