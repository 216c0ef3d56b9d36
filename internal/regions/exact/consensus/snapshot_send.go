// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// A snapshot is sent in numbered parts, which the leader encodes as the receiver acknowledges
// earlier parts. So neither side holds the whole encoded snapshot, and few bytes queue ahead of a
// heartbeat. The final part carries Raft's MsgSnap. A lost part is retransmitted together with all
// later parts. A transfer has no timeout: it ends when the receiver completes or aborts it, or when
// the link is lost.

const (
	// at 1 Mbit/s, a part of this size delays a heartbeat by less than an election timeout
	partBytes  = 16 << 10
	minWindow  = 2   // the window is the number of unacknowledged parts allowed
	maxWindow  = 128 // enough for 1 Gbit/s with a round trip of 16 ms
	probeTicks = 4   // time without a receipt after which the leader asks what is missing
	// queueTime is how far a part's round trip may exceed the fastest round trip before the window
	// shrinks.
	queueTime = 40 * time.Millisecond
)

// A snapshotTransfer is the leader's state for sending a snapshot to one member.
type snapshotTransfer struct {
	to, number uint64
	header     *pb.Message // Raft's MsgSnap, without data
	hasData    bool
	written    bool
	failed     bool

	source Source // nil once it has produced its last piece
	piece  []byte // the buffer of the current piece
	rest   []byte // the unsent remainder of piece
	sealed bool   // the final part has been created

	flight []sentPart // unacknowledged parts, in order
	spare  [][]byte   // buffers of acknowledged parts, for reuse
	// number of parts acknowledged, which is also the part number of flight[0]
	acked    uint64
	round    uint64 // counts retransmissions
	window   int
	quickest time.Duration
	askAt    int // tick at which to send the next probe

}

type sentPart struct {
	kind uint64
	data []byte
	at   time.Duration
}

// sendSnapshot starts the transfer that package raft has asked for.
func (m *member) sendSnapshot(out *pb.Message) {
	m.transfers = slices.DeleteFunc(m.transfers, func(t *snapshotTransfer) bool { return t.to == out.GetTo() })
	m.transferCount++
	t := &snapshotTransfer{to: out.GetTo(), number: m.transferCount, header: out, hasData: m.clock != 0, written: m.written, window: minWindow}
	m.transfers = append(m.transfers, t)
	p := m.peer(t.to)
	// Raft built the header earlier, but the state is captured only now. Fail the transfer if more
	// entries have been applied since, or if the receiver is unknown.
	if p == nil || out.GetSnapshot().GetMetadata().GetIndex() != m.applied {
		t.failed = true
		return
	}
	if !p.Witness {
		t.source = m.Machine.Snapshot()
	}
	m.sendParts(t)
}

// sendParts sends new parts until the window is full or the snapshot is complete.
func (m *member) sendParts(t *snapshotTransfer) {
	for len(t.flight) < t.window && !t.sealed {
		t.flight = append(t.flight, m.nextPart(t))
		m.sendPart(t, len(t.flight)-1)
	}
	t.askAt = m.ticks + probeTicks
}

// nextPart encodes the next part of the snapshot.
func (m *member) nextPart(t *snapshotTransfer) sentPart {
	var b []byte
	if n := len(t.spare); n > 0 {
		b, t.spare = t.spare[n-1][:0], t.spare[:n-1]
	}
	if len(t.rest) == 0 && t.source == nil {
		// All data has been sent, so create the final part.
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
	// A piece that is larger than partBytes is split across several parts.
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

// receiveReceipt handles the receiver's acknowledgement of snapshot parts.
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
	// Receipts are cumulative: all parts before r.number have arrived.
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
	// Retransmit all unacknowledged parts. The round number keeps further receipts for the same
	// loss from causing more retransmissions.
	if r.kind == receiptMissing && r.round == t.round {
		t.round++
		for i := range t.flight {
			m.sendPart(t, i)
		}
	}
	m.sendParts(t)
}

// adjustWindow grows or shrinks the window according to a part's round-trip time, to keep the link
// busy and its queue short.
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

// tickTransfers drops snapshot transfers that Raft no longer waits for, reports failed transfers to
// Raft, and probes receivers that have not responded. The leader calls it at each tick.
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
		case t.failed, m.linkEnded(t.to):
			m.raft.ReportSnapshot(t.to, raft.SnapshotFailure)
			t.failed = true
		case m.ticks >= t.askAt:
			t.askAt = m.ticks + probeTicks
			m.post(t.to, &message{kind: kindPart, part: t.part(partProbe, len(t.flight), nil)})
		}
	}
	m.transfers = slices.DeleteFunc(m.transfers, func(t *snapshotTransfer) bool { return t.failed })
}

// linkEnded reports whether there is no route to the member id, and it has been silent for longer
// than a quick reconnect would take.
func (m *member) linkEnded(id uint64) bool {
	return !m.hasRoute(m.addrFor(id)) && !m.heardWithin(m.peer(id), replaceTicks)
}
