// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"lateral/internal/base/valuecodec"
)

// Message kinds. The values are part of the wire format, so only append to the list.
const (
	kindAnnouncement = iota + 1 // an announcement, as JSON
	// a length-prefixed Raft protobuf
	kindRaft
	kindRequests // a list of requests for the leader
	kindReplies  // a list of replies from the leader
	// replaces heartbeats while the leader runs a slow request; holds an empty list
	kindBusy
	kindPart      // a part of a snapshot
	kindReceipt   // the acknowledgement of a snapshot part
	kindRelay     // a nested message that a third member passes on
	kindCommitted // replies for a member that is too far behind to get them from the log
)

// A message is what members send to each other. Its encoding starts with kind, from, to and group,
// and the rest depends on kind. All numbers are uvarints.
type message struct {
	kind, from, to, group uint64

	announcement *announcement
	raft         *pb.Message
	items        []item
	part         *snapshotPart
	inner        *message

	// The remaining fields are not encoded.
	addr     Addr // address of the receiver; used only by keepAlive
	lazy     bool // a Raft append that no request is waiting for, and that may be delayed
	extended bool // extend has merged another append into this message
}

// A snapshotPart is one numbered chunk of a snapshot, or the receipt that acknowledges a chunk. In
// a receipt, number is the next part that the receiver expects.
type snapshotPart struct {
	term, transfer, round, number, kind uint64
	data                                []byte
}

// Kinds of snapshot parts and receipts. The values are part of the wire format, so only append to
// the list.
const (
	partEndsPiece = iota
	partContinued // the piece continues in the next part
	// partLast is the final part. It holds the group's clock, whether the group has had a write,
	// and Raft's MsgSnap.
	partLast
	// partProbe asks for a receipt. It has no data, and carries the number of the next unsent part.
	partProbe
	receiptTaken
	receiptMissing // a later part arrived before the expected part
	receiptAborted
)

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// An item is a request or its reply. origin is the Raft ID of the member to which the request was
// submitted.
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
	case kindAnnouncement:
		text, err := json.Marshal(m.announcement)
		must(err)
		return append(b, text...)
	case kindRaft:
		return appendRaft(b, m.raft)
	case kindPart, kindReceipt:
		p := m.part
		return append(appendNumbers(b, p.term, p.transfer, p.round, p.number, p.kind), p.data...)
	case kindRelay:
		return m.inner.append(b)
	}
	return appendItems(b, m.items)
}

// appendRaft appends m with a length prefix.
func appendRaft(b []byte, m *pb.Message) []byte {
	b = appendNumbers(b, uint64(proto.Size(m)))
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(b, m)
	must(err)
	return b
}

// decodeRaft decodes a Raft message. It copies the entries, so that the log does not keep a whole
// packet in memory.
func decodeRaft(b []byte) (*pb.Message, error) {
	m := &pb.Message{}
	return m, proto.Unmarshal(b, m)
}

var errMalformed = errors.New("malformed message")

// decode decodes a message. The result aliases b.
func decode(b []byte) (*message, error) { return decodeNested(b, false) }

func decodeNested(b []byte, relayed bool) (*message, error) {
	r := newReader(b)
	m := &message{kind: r.Uvarint64(), from: r.Uvarint64(), to: r.Uvarint64(), group: r.Uvarint64()}
	var err error
	switch m.kind {
	case kindAnnouncement:
		m.announcement = &announcement{}
		err = json.Unmarshal(r.Rest, m.announcement)
	case kindRaft:
		m.raft, err = decodeRaft(r.bytes())
		if m.raft.GetType() == pb.MsgSnap { // it is valid only in the final part of a snapshot
			err = errMalformed
		}
	case kindRequests, kindReplies, kindBusy, kindCommitted:
		m.items = r.items(nil)
	case kindPart, kindReceipt:
		m.part = &snapshotPart{term: r.Uvarint64(), transfer: r.Uvarint64(), round: r.Uvarint64(), number: r.Uvarint64(), kind: r.Uvarint64()}
		m.part.data = r.Rest
	case kindRelay:
		if relayed {
			return nil, errMalformed
		}
		m.inner, err = decodeNested(r.Rest, true)
	default:
		err = errMalformed
	}
	return m, errors.Join(r.err(), err)
}

// A reader decodes the fields of a message or log entry from the front of Rest.
type reader struct{ valuecodec.ReaderOf[[]byte] }

func newReader(b []byte) *reader { return &reader{valuecodec.ReaderOf[[]byte]{Rest: b}} }

func (r *reader) err() error {
	if r.Bad != "" {
		return errMalformed
	}
	return nil
}

// bytes reads a length-prefixed slice of the input. Its capacity is clipped, so appending to it
// cannot overwrite the input that follows.
func (r *reader) bytes() []byte { return slices.Clip(r.Take(r.Uvarint64())) }

// items decodes a list of items and appends them to the given slice.
func (r *reader) items(items []item) []item {
	n := r.Uvarint64()
	items = slices.Grow(items, int(min(n, 256)))
	for ; n > 0 && r.err() == nil; n-- {
		items = append(items, item{r.Uvarint64(), r.Uvarint64(), r.Uvarint64(), r.bytes()})
	}
	return items
}
