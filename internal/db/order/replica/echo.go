// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
)

// A value that a host has sent to the primary is not sent back to it. Its record names the place in the request, which
// the origin keeps until it has applied the log.

// An Echo says that the value of the record with an index is in a request of the feed's follower.
type Echo struct {
	Index, Request uint64
	Offset, Length int
}

// ErrEcho says that the request of an echo has ended. The copy is intact, and a new subscription brings the value.
var ErrEcho = errors.New("the log refers to a request that has ended")

// echoes has those of a feed that are not sent yet, by their indexes.
type echoes struct {
	mu      sync.Mutex
	pending []Echo
	taken   []Echo // belongs to the goroutine of the feed
}

// Echo may be called by any goroutine. It has no effect if the record has been sent.
func (f *Feed) Echo(e Echo) {
	f.echoes.mu.Lock()
	defer f.echoes.mu.Unlock()
	f.echoes.pending = append(f.echoes.pending, e)
}

// take removes the echoes up to the index last, and returns those from first on.
func (q *echoes) take(first, last uint64) []Echo {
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

// emitEchoes is emitChanges for records that begin with the index first, and have echoes.
func (f *Feed) emitEchoes(committed, first uint64, records []byte, due []Echo, emit Emit) {
	f.committed = committed
	frame := binary.AppendUvarint(f.begin(echoesFrame), committed)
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

func (s *Subscription) receiveEchoes(in *valuecodec.Reader) error {
	for {
		err := s.receiveChanges(in.Text())
		if err != nil || in.Rest == "" {
			return err
		}
		if err := s.receiveEcho(in); err != nil {
			return err
		}
	}
}

func (s *Subscription) receiveEcho(in *valuecodec.Reader) error {
	head, id, offset := in.Text(), in.Uvarint64(), in.Uvarint64()
	c, region, length, err := changelog.DecodeHead(head, s.owner, s.attr)
	if err != nil || in.Bad != "" || c.Op != cache.Put {
		return ErrFrame
	}
	request := s.target.Request(id)
	if request == "" {
		return ErrEcho
	}
	if offset > uint64(len(request)) || length > len(request)-int(offset) {
		return ErrFrame
	}
	s.attr, c.Element.Value.Bytes = c.Element.Attr, request[offset:][:length]
	return s.take(&c, region, head, true)
}
