// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// A value that a replica has sent to the primary is not sent back to it. Instead, the log frame
// refers to the value's offset in the request, which the replica keeps until it has applied the
// log.

// A ValueRef lets the log refer to a value instead of sending it back to the replica that it came
// from. The value of the record at Index is in the replica's request with the given ID, at Offset.
type ValueRef struct {
	Index, Request uint64
	Offset, Length int
}

// ErrValueRef means that a value reference points to a request that has already finished. The
// replica's data is intact, and a new subscription delivers the value itself.
var ErrValueRef = errors.New("the log refers to a request that has ended")

// valueRefs holds a feed's value references that have not been sent yet, sorted by index.
type valueRefs struct {
	mu      sync.Mutex
	pending []ValueRef
	taken   []ValueRef // reused by take; only the feed's goroutine accesses it
}

// ValueRef registers a value reference. It may be called from any goroutine, and has no effect if
// the record has already been sent.
func (f *Feed) ValueRef(e ValueRef) {
	f.valueRefs.mu.Lock()
	defer f.valueRefs.mu.Unlock()
	f.valueRefs.pending = append(f.valueRefs.pending, e)
}

// take removes the references with Index <= last, and returns those of them with Index >= first.
func (q *valueRefs) take(first, last uint64) []ValueRef {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.taken = q.taken[:0]
	due := 0
	for ; due < len(q.pending) && q.pending[due].Index <= last; due++ {
		if q.pending[due].Index >= first {
			q.taken = append(q.taken, q.pending[due])
		}
	}
	q.pending = slices.Delete(q.pending, 0, due)
	return q.taken
}

// emitValueRefs emits a frame of records in which the values listed in due are replaced by
// references. first is the index of the first record.
func (f *Feed) emitValueRefs(committed, first uint64, records []byte, due []ValueRef, emit Emit) {
	f.committed = committed
	frame := binary.AppendUvarint(f.begin(valueRefsFrame), committed)
	index, from, at := first, 0, 0
	for record := range changelog.Records(records) {
		if len(due) > 0 && due[0].Index == index {
			frame = valuecodec.AppendText(frame, borrow.String(records[from:at]))
			frame = valuecodec.AppendText(frame, borrow.String(record[:len(record)-due[0].Length]))
			frame = binary.AppendUvarint(binary.AppendUvarint(frame, due[0].Request), uint64(due[0].Offset))
			from, due = at+len(record), due[1:]
		}
		index, at = index+1, at+len(record)
	}
	f.head = binary.AppendUvarint(frame, uint64(len(records)-from))
	emit(f.head, records[from:])
}

func (s *Subscription) receiveValueRefs(in *valuecodec.Reader) error {
	for {
		err := s.receiveChanges(in.Text())
		if err != nil || in.Rest == "" {
			return err
		}
		if err := s.receiveValueRef(in); err != nil {
			return err
		}
	}
}

func (s *Subscription) receiveValueRef(in *valuecodec.Reader) error {
	head, id, offset := in.Text(), in.Uvarint64(), in.Uvarint64()
	c, region, length, err := changelog.DecodeHead(head, s.owner, s.attr)
	if err != nil || in.Bad != "" || c.Op != cache.Put {
		return ErrFrame
	}
	request := s.target.Request(id)
	if request == "" {
		return ErrValueRef
	}
	if offset > uint64(len(request)) || length > len(request)-int(offset) {
		return ErrFrame
	}
	s.attr, c.Element.Value.Bytes = c.Element.Attr, request[offset:][:length]
	return s.handleChange(&c, region, head, true)
}
