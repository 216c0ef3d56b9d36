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
	skipped    bool   // the receiver had no memory for the body, and has dropped it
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
	canReceive func(bytes int64) bool // may be nil

	header      record
	split, size int
	arrived     int    // bytes of the name and the body; 0 between records
	partial     []byte // the arrived bytes that are kept
	kept        int    // how many bytes are kept in all: size, unless the record is skipped
}

// next reads a record, or as much of it as the frame has.
func (d *decoder) next(in *valuecodec.Reader) (r record, whole bool, err error) {
	if d.arrived == 0 {
		d.header = record{kind: in.Byte(), number: in.Uvarint64()}
		name, body := in.Uvarint64(), in.Uvarint64()
		if in.Bad != "" || name > maxText || body > maxText {
			return r, false, mesh.ProtocolErrorf("a malformed record of the bus")
		}
		d.split, d.size, d.kept = int(name), int(name+body), int(name+body)
		d.checkMemory()
	}
	text := in.Rest[:min(len(in.Rest), d.size-d.arrived)]
	in.Rest = in.Rest[len(text):]
	if len(text) < d.size || d.header.skipped {
		d.collect(text)
		if d.arrived < d.size {
			return r, false, nil
		}
		text, d.partial, d.arrived = borrow.String(d.partial), nil, 0
	}
	r = d.header
	r.name, r.body = text[:d.split], text[d.split:]
	return r, true, nil
}

// checkMemory decides to skip a large message or reply that does not fit. The other records are bounded by the limits
// of scripts and subscriptions, and the state of a peer would be wrong without them.
func (d *decoder) checkMemory() {
	const leastChecked, copies = 1 << 20, 2 // the record, and the buffer of a subscriber
	mayBeSkipped := d.header.kind == messageRecord || d.header.kind == replyRecord
	if d.size < leastChecked || !mayBeSkipped || d.canReceive == nil {
		return
	}
	fits := d.canReceive(copies * int64(d.size))
	if fits {
		return
	}
	if d.split >= leastChecked { // not even the name is kept
		d.split = 0
	}
	d.header.skipped, d.kept = true, d.split
}

// collect allocates the declared size only when an eighth of it has arrived.
func (d *decoder) collect(text string) {
	d.arrived += len(text)
	text = text[:min(len(text), d.kept-len(d.partial))]
	if d.arrived >= d.kept/8 && cap(d.partial) < d.kept {
		d.partial = append(make([]byte, 0, d.kept), d.partial...)
	}
	d.partial = append(d.partial, text...)
}
