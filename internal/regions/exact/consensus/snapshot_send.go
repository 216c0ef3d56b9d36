// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A snapshot travels in numbered parts, which the leader encodes as the receiver acknowledges
// earlier ones. So neither side holds it in one piece, and few bytes queue ahead of a heartbeat.
// The last part is Raft's own message. A part that is lost is sent again with its successors. A
// transfer takes as long as it takes: it ends with the receiver's answer, or with the link.

const (
	partBytes  = 16 << 10 // on a link of 1 Mbit/s one delays a heartbeat by less than an election timeout
	minWindow  = 2        // parts without an acknowledgement
	maxWindow  = 128      // enough for 1 Gbit/s at 16 ms
	probeTicks = 4        // without an acknowledgement, after which the leader asks what is missing
	// queueTime is how much longer than the quickest a part may take before the window shrinks.
	queueTime = 40 * time.Millisecond
)

// A snapshotTransfer is a snapshot on its way to one member.
type snapshotTransfer struct {
	to, number uint64
	header     *pb.Message // Raft's, without data
	hasData    bool
	written    bool
	failed     bool

	source Source // nil after its last piece
	piece  []byte // the buffer of the current piece
	rest   []byte // what no part has taken of it
	sealed bool   // the last part exists

	flight   []sentPart // not acknowledged, in order
	spare    [][]byte   // buffers of acknowledged parts
	acked    uint64     // the number of flight[0]
	round    uint64     // counts the repetitions
	window   int
	quickest time.Duration
	askAt    int // tick

	whole *wholeSnapshot // for a receiver of version 0
}

type sentPart struct {
	kind uint64
	data []byte
	at   time.Duration
}

// A wholeSnapshot is one message with all of the state.
type wholeSnapshot struct {
	delivery  atomic.Int32 // set by the transport
	writtenAt int          // tick at which the leader saw deliveryWritten
}

const (
	deliveryPending = iota
	deliveryWritten
	deliveryLost
)

// sendSnapshot starts the transfer that package raft has asked for.
func (m *member) sendSnapshot(out *pb.Message) {
	m.transfers = slices.DeleteFunc(m.transfers, func(t *snapshotTransfer) bool { return t.to == out.GetTo() })
	m.transferCount++
	t := &snapshotTransfer{to: out.GetTo(), number: m.transferCount, header: out, hasData: m.clock != 0, written: m.written, window: minWindow}
	m.transfers = append(m.transfers, t)
	p := m.peer(t.to)
	// The state is captured only now, so it must still be the one that the header describes.
	if p == nil || out.GetSnapshot().GetMetadata().GetIndex() != m.applied {
		t.failed = true
		return
	}
	if !p.Witness {
		t.source = m.Machine.Snapshot()
	}
	if m.bothSupport(p, versionParts) {
		m.sendParts(t)
	} else {
		m.sendWhole(t)
	}
}

// sendWhole leaves the encoding to the outbox, where it does not delay heartbeats.
func (m *member) sendWhole(t *snapshotTransfer) {
	now, source := m.now(), t.source
	t.source, t.whole = nil, &wholeSnapshot{}
	encode := func(b []byte) []byte {
		b = binary.AppendUvarint(b, uint64(now))
		for more := source != nil; more; {
			b, more = source(b)
		}
		return b
	}
	m.post(t.to, &message{kind: kindRaft, raft: t.header, state: encode, delivery: &t.whole.delivery})
}

// sendParts fills the window.
func (m *member) sendParts(t *snapshotTransfer) {
	for len(t.flight) < t.window && !t.sealed {
		t.flight = append(t.flight, m.nextPart(t))
		m.sendPart(t, len(t.flight)-1)
	}
	t.askAt = m.ticks + probeTicks
}

func (m *member) nextPart(t *snapshotTransfer) sentPart {
	var b []byte
	if n := len(t.spare); n > 0 {
		b, t.spare = t.spare[n-1][:0], t.spare[:n-1]
	}
	if len(t.rest) == 0 && t.source == nil {
		var now int64
		if t.hasData {
			now = m.now()
		}
		t.sealed = true
		return sentPart{kind: partLast, data: appendRaft(appendNumbers(b, uint64(now), bit(t.written)), t.header)}
	}
	if len(t.rest) == 0 {
		var more bool
		t.piece, more = t.source(t.piece[:0])
		t.rest = t.piece
		if !more {
			t.source = nil
		}
	}
	n, kind := len(t.rest), uint64(partEndsPiece)
	if n > partBytes {
		n, kind = partBytes, partContinued
	}
	b, t.rest = append(b, t.rest[:n]...), t.rest[n:]
	return sentPart{kind: kind, data: b}
}

func (m *member) sendPart(t *snapshotTransfer, i int) {
	s := &t.flight[i]
	s.at = m.monotonic()
	m.post(t.to, &message{kind: kindPart, part: t.part(s.kind, i, s.data)})
}

func (t *snapshotTransfer) part(kind uint64, i int, data []byte) *snapshotPart {
	return &snapshotPart{term: t.header.GetTerm(), transfer: t.number, round: t.round, number: t.acked + uint64(i), kind: kind, data: data}
}

// receiveReceipt takes the receiver's answer to a part.
func (m *member) receiveReceipt(from uint64, r *snapshotPart) {
	i := slices.IndexFunc(m.transfers, func(t *snapshotTransfer) bool { return t.to == from && t.number == r.transfer })
	if i < 0 || m.transfers[i].failed {
		return
	}
	t := m.transfers[i]
	if r.kind == receiptAborted || r.number > t.acked+uint64(len(t.flight)) {
		t.failed = true
		return
	}
	for t.acked < r.number {
		t.adjustWindow(m.monotonic() - t.flight[0].at)
		t.spare, t.flight = append(t.spare, t.flight[0].data), t.flight[1:]
		t.acked++
		m.progress++
	}
	if t.sealed && len(t.flight) == 0 {
		m.transfers = slices.Delete(m.transfers, i, i+1)
		m.raft.ReportSnapshot(t.to, raft.SnapshotFinish)
		return
	}
	if r.kind == receiptMissing && r.round == t.round {
		t.round++
		for i := range t.flight {
			m.sendPart(t, i)
		}
	}
	m.sendParts(t)
}

// adjustWindow keeps the link busy and its queue short.
func (t *snapshotTransfer) adjustWindow(took time.Duration) {
	if t.quickest == 0 || took < t.quickest {
		t.quickest = max(took, 1)
	}
	if took > t.quickest+queueTime {
		t.window = max(t.window-1, minWindow)
	} else {
		t.window = min(t.window+1, maxWindow)
	}
}

// tickTransfers is the leader's work on snapshots at each tick.
func (m *member) tickTransfers() {
	if len(m.transfers) == 0 {
		return
	}
	var pending []uint64
	m.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if p.State == tracker.StateSnapshot {
			pending = append(pending, id)
		}
	})
	m.transfers = slices.DeleteFunc(m.transfers, func(t *snapshotTransfer) bool { return !slices.Contains(pending, t.to) })
	for _, t := range m.transfers {
		switch {
		case t.failed, m.linkEnded(t.to), m.wholeIsLost(t):
			m.raft.ReportSnapshot(t.to, raft.SnapshotFailure)
			t.failed = true
		case t.whole == nil && m.ticks >= t.askAt:
			t.askAt = m.ticks + probeTicks
			m.post(t.to, &message{kind: kindPart, part: t.part(partProbe, len(t.flight), nil)})
		}
	}
	m.transfers = slices.DeleteFunc(m.transfers, func(t *snapshotTransfer) bool { return t.failed })
}

// linkEnded reports whether a member has no link, and was not dialled again at once.
func (m *member) linkEnded(id uint64) bool {
	return !m.hasRoute(m.addrFor(id)) && !m.heardWithin(m.peer(id), replaceTicks)
}

// wholeIsLost reports whether a receiver of version 0, which sends no receipts, will not get its snapshot.
func (m *member) wholeIsLost(t *snapshotTransfer) bool {
	if t.whole == nil {
		return false
	}
	switch t.whole.delivery.Load() {
	case deliveryLost:
		return true
	case deliveryPending:
		return false
	}
	if t.whole.writtenAt == 0 {
		t.whole.writtenAt = m.ticks
	}
	p := m.peer(t.to) // it sends no beacons while it decodes
	return p == nil || p.heard-t.whole.writtenAt > snapshotTicks
}
