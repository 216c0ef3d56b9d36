// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"encoding/binary"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// The kinds of records. These are wire numbers.
const (
	openRecord = iota + 1
	subscribersRecord
	completeRecord
	servingRecord
	messageRecord
	requestRecord
	replyRecord
	holdingRecord
)

const (
	// frameSize is exceeded by the header of one record at most.
	frameSize = 60 << 10
	// maxText has room for the longest argument of a Redis command.
	maxText = 513 << 20
)

// A record shares its strings with those for other peers.
type record struct {
	kind       byte
	number     uint64
	name, body string
	serial     uint64 // for a Receipt; it is not sent
}

func (r *record) size() int { return len(r.name) + len(r.body) }

// An encoder is a position in a queue of records.
type encoder struct {
	sent   int // whole records
	offset int // bytes of the next
}

// append appends the payload of the next frame.
func (e *encoder) append(b []byte, queue []record) []byte {
	for end := len(b) + frameSize; len(b) < end && e.sent < len(queue); {
		r, room := &queue[e.sent], end-len(b)
		if e.offset == 0 {
			b = binary.AppendUvarint(append(b, r.kind), r.number)
			b = binary.AppendUvarint(b, uint64(len(r.name)))
			b = binary.AppendUvarint(b, uint64(len(r.body)))
		}
		from, to, split := e.offset, min(e.offset+room, r.size()), len(r.name)
		b = append(b, r.name[min(from, split):min(to, split)]...)
		b = append(b, r.body[max(from-split, 0):max(to-split, 0)]...)
		e.offset = to
		if to == r.size() {
			e.sent, e.offset = e.sent+1, 0
		}
	}
	return b
}

// A decoder has the record that continues in the next frame.
type decoder struct {
	header      record
	split, size int
	sofar       []byte // empty between records
}

// next reads a record, or as much of it as the frame has.
func (d *decoder) next(in *valuecodec.Reader) (r record, whole bool, err error) {
	if len(d.sofar) == 0 {
		d.header = record{kind: in.Byte(), number: in.Uvarint64()}
		name, body := in.Uvarint64(), in.Uvarint64()
		if in.Bad != "" || name > maxText || body > maxText {
			return r, false, mesh.ProtocolErrorf("a malformed record of the bus")
		}
		d.split, d.size = int(name), int(name+body)
	}
	text := in.Rest[:min(len(in.Rest), d.size-len(d.sofar))]
	in.Rest = in.Rest[len(text):]
	if len(text) < d.size {
		d.collect(text)
		if len(d.sofar) < d.size {
			return r, false, nil
		}
		text, d.sofar = borrow.String(d.sofar), nil
	}
	r = d.header
	r.name, r.body = text[:d.split], text[d.split:]
	return r, true, nil
}

// collect allocates the declared size only when an eighth of it has arrived.
func (d *decoder) collect(text string) {
	if arrived := len(d.sofar) + len(text); arrived >= d.size/8 && cap(d.sofar) < d.size {
		d.sofar = append(make([]byte, 0, d.size), d.sofar...)
	}
	d.sofar = append(d.sofar, text...)
}
