// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/order"
	"lateral/internal/valuecodec"
)

// A tail is the end of a log, which another member may lack. It reaches to the last change received.
type tail struct {
	first  atomic.Uint64 // 0 if it is empty
	wanted bool          // by the log's member
	names  []string      // of the log's regions
	pieces []piece
	bytes  int
}

// A piece is the records of one frame.
type piece struct {
	first, last uint64
	records     string
}

const (
	maxTail  = 16 << 20 // bytes; members that are further apart compare their regions instead
	maxNames = 4096     // regions of a log
)

func (t *tail) add(p piece) {
	if !t.wanted || p.records == "" {
		return
	}
	t.pieces = append(t.pieces, p)
	t.bytes += len(p.records)
	t.trim(0)
}

// trim drops the tail up to a change that all members have, and beyond its limit.
func (t *tail) trim(stable uint64) {
	drop := 0
	for drop < len(t.pieces) && (t.pieces[drop].last <= stable || t.bytes > maxTail) {
		t.bytes -= len(t.pieces[drop].records)
		drop++
	}
	t.pieces = slices.Delete(t.pieces, 0, drop)
	if len(t.pieces) == 0 {
		t.first.Store(0)
	} else {
		t.first.Store(t.pieces[0].first)
	}
}

// Kept returns the first change that Relays has, or 0. It takes no lock.
func (s *Stream[R]) Kept() uint64 { return s.tail.first.Load() }

// SetStable is given the order.Order.Stable of the log's member.
func (s *Stream[R]) SetStable(stable uint64) {
	s.Lock()
	defer s.Unlock()
	s.tail.wanted = stable != order.KeepNothing
	s.tail.trim(stable)
}

// LearnNames returns the longer of two lists of the log's regions, and keeps it.
func (s *Stream[R]) LearnNames(names []string) []string {
	s.Lock()
	defer s.Unlock()
	if len(names) > len(s.tail.names) {
		s.tail.names = names
	}
	return s.tail.names
}

// A Relay is a part of a lost primary's log on its way to another member.
type Relay struct {
	Primary cache.NodeID
	Names   []string // of the log's regions; only in the first part
	First   uint64   // the number of the first record
	Records string
}

// Relays returns the tail from a change on.
func (s *Stream[R]) Relays(primary cache.NodeID, from uint64) (relays []Relay) {
	s.Lock()
	defer s.Unlock()
	names := s.tail.names
	for _, p := range s.tail.pieces {
		if p.last >= from {
			relays = append(relays, Relay{primary, names, p.first, p.records})
			names = nil
		}
	}
	return relays
}

// Encode returns the payload of a relay frame.
func (r Relay) Encode() []byte {
	b := binary.BigEndian.AppendUint64(nil, uint64(r.Primary))
	b = binary.AppendUvarint(b, uint64(len(r.Names)))
	for _, name := range r.Names {
		b = valuecodec.AppendText(b, name)
	}
	return append(binary.BigEndian.AppendUint64(b, r.First), r.Records...)
}

// ReadRelay is the inverse of Encode. The caller checks the reader.
func ReadRelay(in *valuecodec.Reader) (r Relay) {
	r.Primary = cache.NodeID(in.Uint64())
	for n := in.Uvarint64(); n > 0 && in.Bad == "" && len(r.Names) < maxNames; n-- {
		r.Names = append(r.Names, in.TextUpTo(cache.MaxRegion))
	}
	r.First = in.Uint64()
	r.Records = in.Rest
	return r
}
