// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"

	"lateral/internal/borrow"
	"lateral/internal/mesh"
	"lateral/internal/valuecodec"
)

// A message that exceeds a frame, such as a large transaction, travels in parts. They have about the same size, so that
// none is small enough to overtake another. No build sends c582e3b such a message.
//
//	57 part   number of the message, its size, and its next bytes up to the end
const framePart mesh.FrameType = 57

// maxParted bounds the bytes of the unfinished messages of a link: two of the largest transactions.
const maxParted = math.MaxInt32

const partSize = 16 << 20

// lastParted numbers the messages, because several goroutines may send parts over one link.
var lastParted atomic.Uint64

func splitMessage(message []byte, partSize int, send func(part []byte)) {
	head := binary.AppendUvarint(binary.AppendUvarint(nil, lastParted.Add(1)), uint64(len(message)))
	count := len(message)/partSize + 1
	var part []byte
	for piece := range slices.Chunk(message, len(message)/count+1) {
		part = append(append(part[:0], head...), piece...)
		send(part)
	}
}

// parts has the unfinished messages of a link. It belongs to the link's read loop.
type parts struct {
	byNumber map[uint64][]byte
	bytes    int64
}

// add returns the message that a part completes, or "".
func (p *parts) add(part string) (message string, err error) {
	in := valuecodec.Reader{Rest: part}
	number, size := in.Uvarint64(), in.Uvarint64()
	p.bytes += int64(len(in.Rest))
	sofar := p.byNumber[number]
	if in.Rest == "" || p.bytes > maxParted || uint64(len(sofar)+len(in.Rest)) > size {
		return "", mesh.ProtocolErrorf("order: a part that fits no message")
	}
	sofar = append(sofar, in.Rest...)
	if uint64(len(sofar)) == size {
		delete(p.byNumber, number)
		p.bytes -= int64(size)
		return borrow.String(sofar), nil
	}
	if p.byNumber == nil {
		p.byNumber = map[uint64][]byte{}
	}
	p.byNumber[number] = sofar
	return "", nil
}

func (t *layer) receivePart(l *mesh.Link, p *mesh.Payload) (err error) {
	p.Rest, err = t.partsOf(l).add(p.Rest)
	if p.Rest == "" {
		return err
	}
	return t.receiveMessage(l, p)
}
