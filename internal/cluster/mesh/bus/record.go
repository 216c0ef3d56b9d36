// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"encoding/binary"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// These are the kinds of record. The values are part of the wire format.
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
	// frameSize is the target payload size of a bus frame. A frame may exceed it by one record
	// header.
	frameSize = 60 << 10
	// maxText bounds the name and the body of a record. It fits the longest argument of a Redis
	// command.
	maxText = 513 << 20
)

// A record is one entry in a stream. Records queued for different peers share their strings.
type record struct {
	kind       byte
	number     uint64
	name, body string
	serial     uint64 // for a Receipt; it is not sent
	skipped    bool   // the receiver had no memory for the body, and has dropped it
}

func (r *record) size() int { return len(r.name) + len(r.body) }

// An encoder splits a queue of records into frames, and remembers how far it has got.
type encoder struct {
	sent   int // number of records sent completely
	offset int // bytes already sent of the next record's name and body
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

// A decoder reassembles records, which may span several frames.
type decoder struct {
	canReceive func(bytes int64) bool // may be nil

	header record
	// split is the length of the current record's name, and size is the length of its name and body
	// together.
	split, size int
	arrived     int    // bytes of the name and body received so far; 0 between records
	partial     []byte // the received bytes that are kept
	kept        int    // total bytes to keep: size, unless the record is skipped
}

// next reads one record, or as much of it as the frame holds. whole reports whether the record is
// complete.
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
	// A record that lies within one frame is used without copying. Any other record is collected in
	// d.partial.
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

// checkMemory marks a large message or reply as skipped if this node has no memory for it. Other
// records are never skipped: the limits on scripts and subscriptions bound them, and the peer's
// state would be wrong without them.
func (d *decoder) checkMemory() {
	const leastChecked, copies = 1 << 20, 2 // one copy for the record, and one for a subscriber's buffer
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

// collect appends the next part of a record. It allocates the full declared size only after an
// eighth has arrived, so a header alone cannot cause a large allocation.
func (d *decoder) collect(text string) {
	d.arrived += len(text)
	text = text[:min(len(text), d.kept-len(d.partial))]
	if d.arrived >= d.kept/8 && cap(d.partial) < d.kept {
		d.partial = append(make([]byte, 0, d.kept), d.partial...)
	}
	d.partial = append(d.partial, text...)
}
