// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Wire numbers: only append.
const (
	kindBeacon   = iota + 1 // JSON
	kindRaft                // length and protobuf; the state of a snapshot follows
	kindRequests            // items
	kindReplies             // items
	kindBusy                // no items; see Group.keepAlive
)

// A message begins with kind, from, to and group. All numbers are uvarints.
type message struct {
	kind, from, to, group uint64

	beacon *beacon
	raft   *pb.Message
	state  func([]byte) []byte // appends the data of raft's snapshot
	items  []item

	// Not encoded.
	lazy     bool // an append for which no request waits
	extended bool // see extend
}

// An item is a request or its reply.
type item struct {
	origin, term, attempt uint64
	data                  []byte
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, n)
	}
	return b
}

func itemsSize(items []item) (n int) {
	for _, it := range items {
		n += len(it.data) + 20
	}
	return n
}

func appendItems(b []byte, items []item) []byte {
	b = appendNumbers(b, uint64(len(items)))
	for _, it := range items {
		b = append(appendNumbers(b, it.origin, it.term, it.attempt, uint64(len(it.data))), it.data...)
	}
	return b
}

func (m *message) append(b []byte) []byte {
	b = appendNumbers(b, m.kind, m.from, m.to, m.group)
	switch m.kind {
	case kindBeacon:
		text, err := json.Marshal(m.beacon)
		must(err)
		return append(b, text...)
	case kindRaft:
		if b = appendRaft(b, m.raft); m.state != nil {
			b = m.state(b)
		}
		return b
	}
	return appendItems(b, m.items)
}

var errMalformed = errors.New("malformed message")

// decode returns a message that refers to b.
func decode(b []byte) (*message, error) {
	r := reader{rest: b}
	m := &message{kind: r.number(), from: r.number(), to: r.number(), group: r.number()}
	var err error
	switch m.kind {
	case kindBeacon:
		m.beacon = &beacon{}
		err = json.Unmarshal(r.rest, m.beacon)
	case kindRaft:
		if m.raft, err = decodeRaft(r.bytes()); m.raft.Snapshot != nil {
			m.raft.Snapshot.Data = r.rest
		}
	case kindRequests, kindReplies, kindBusy:
		m.items = r.items(nil)
	default:
		err = errMalformed
	}
	return m, errors.Join(r.err, err)
}

// A reader takes fields off the front of rest. After an error all are zero.
type reader struct {
	rest []byte
	err  error
}

func (r *reader) number() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		*r = reader{err: errMalformed}
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *reader) bytes() (b []byte) {
	n := r.number()
	if n > uint64(len(r.rest)) {
		*r = reader{err: errMalformed}
		return nil
	}
	b, r.rest = r.rest[:n:n], r.rest[n:]
	return b
}

// items appends to a slice.
func (r *reader) items(items []item) []item {
	n := r.number()
	items = slices.Grow(items, int(min(n, 256)))
	for ; n > 0 && r.err == nil; n-- {
		items = append(items, item{r.number(), r.number(), r.number(), r.bytes()})
	}
	return items
}
