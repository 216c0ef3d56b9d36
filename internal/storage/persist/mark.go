// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"encoding/binary"

	"lateral/internal/base/valuecodec"
)

// Mark stores the position that the records of the ordered regions amount to so far. A block never ends between
// records and their mark if both are within Atomic. An unchanged mark causes no write.
func (s *Store) Mark(mark []byte) {
	q := &s.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	changed := q.latest.mark != string(mark)
	if !changed && !q.latest.after {
		return
	}
	if changed {
		q.latest.mark = string(mark)
	}
	q.latest.after = false
	if q.fullSync.discardsRecords() {
		return
	}
	q.end.markState = q.latest
	q.end.events++
	q.offerCut()
}

// A markState is the last mark at some point.
type markState struct {
	mark  string
	after bool // an ordered region has changed since
}

// A streamPoint is a place in a stream, which is what one process appends without a gap.
type streamPoint struct {
	stream uint64 // random
	events uint64 // records and marks before it
	offset int64  // bytes of those records
	markState
	provisional bool // the marking is that of a refill whose snapshot may be missing
}

// pointNote is the name of the note in which a block has the point of its end.
const pointNote = "\x00"

const (
	pointAfter = 1 << iota
	pointProvisional
)

func (p *streamPoint) encode() string {
	var flags byte
	if p.after {
		flags |= pointAfter
	}
	if p.provisional {
		flags |= pointProvisional
	}
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), p.stream)
	b = binary.AppendUvarint(b, p.events)
	b = binary.AppendUvarint(b, uint64(p.offset))
	return string(valuecodec.AppendText(append(b, flags), p.mark))
}

// decodePoint returns the zero point for a note that is missing or malformed.
func decodePoint(note string) streamPoint {
	r := valuecodec.Reader{Rest: note}
	p := streamPoint{stream: r.Uint64(), events: r.Uvarint(), offset: int64(r.Uvarint())}
	flags := r.Byte()
	p.mark, p.after, p.provisional = r.Text(), flags&pointAfter != 0, flags&pointProvisional != 0
	if r.Bad != "" || p.offset < 0 {
		return streamPoint{}
	}
	return p
}
