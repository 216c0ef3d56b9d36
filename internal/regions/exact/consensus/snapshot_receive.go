// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// An incomingSnapshot is the state of the latest snapshot transfer to this member. The new state is
// built alongside the current state, which Raft still relies on if the transfer fails.
type incomingSnapshot struct {
	term, transfer uint64
	next           uint64 // number of the next expected part
	piece          []byte // the data received so far of a piece that spans several parts
	loader         Loader // nil once the transfer has ended
	aborted        bool
	heard          int // tick at which the latest part arrived

	// now is the group's clock, and written reports whether the group has had a write. Both come
	// from the final part.
	now     int64
	written bool
}

// receivePart handles a part of a snapshot, and replies with a receipt.
func (m *member) receivePart(from uint64, p *snapshotPart) {
	a := &m.arrival
	// Ignore parts of an older transfer, and start over for a newer transfer.
	order := cmp.Or(cmp.Compare(p.term, a.term), cmp.Compare(p.transfer, a.transfer))
	if order < 0 || p.term < m.term {
		return
	}
	if order > 0 {
		*a = incomingSnapshot{term: p.term, transfer: p.transfer, loader: m.Machine.Load()}
		m.current = false
	}
	a.heard = m.ticks
	if from == m.leader {
		m.postponeElection()
	}
	// Parts are accepted only in order. The receipt tells the sender which part is expected next.
	due := p.number == a.next
	if due && p.kind != partProbe && a.loader != nil {
		if err := m.takePart(p); err != nil {
			m.fail(fmt.Errorf("a snapshot cannot be read: %w", err))
		}
		if m.raft == nil {
			return
		}
	}
	receipt := &snapshotPart{term: p.term, transfer: p.transfer, round: p.round, number: a.next, kind: receiptTaken}
	if a.aborted {
		receipt.kind = receiptAborted
	} else if p.number > a.next {
		receipt.kind = receiptMissing
	}
	m.post(from, &message{kind: kindReceipt, part: receipt})
}

func (m *member) takePart(p *snapshotPart) error {
	a := &m.arrival
	a.next++
	m.received++
	m.progress++
	switch {
	case p.kind == partContinued:
		a.piece = append(a.piece, p.data...)
		return nil
	case p.kind == partLast:
		return m.install(p.data)
	case p.kind != partEndsPiece:
		return errMalformed
	case len(a.piece) == 0:
		return a.loader.Add(p.data)
	}
	piece := append(a.piece, p.data...)
	a.piece = piece[:0]
	return a.loader.Add(piece)
}

// install handles the final part of a snapshot, and passes its MsgSnap to Raft. Unless the snapshot
// is outdated, that leads to a call of restore.
func (m *member) install(last []byte) error {
	r, a := newReader(last), &m.arrival
	a.now, a.written = int64(r.Uvarint64()), r.Uvarint64() != 0
	header, err := decodeRaft(r.bytes())
	if err != nil || r.err() != nil || header.GetType() != pb.MsgSnap {
		return errMalformed
	}
	m.raft.Step(header)
	m.handleReady()
	a.loader, a.piece = nil, nil
	return nil
}

// dropStaleArrival frees a partly received snapshot whose sender has lost the leadership or stopped
// sending.
func (m *member) dropStaleArrival() {
	a := &m.arrival
	if a.loader != nil && (a.term < m.term || m.ticks-a.heard > dropTicks) {
		a.loader, a.piece, a.aborted = nil, nil, true
	}
}

// restore replaces the member's state with a snapshot that Raft has accepted. Its data has
// already arrived in parts.
func (m *member) restore(s *pb.Snapshot) error {
	loader, now, written := m.arrival.loader, m.arrival.now, m.arrival.written
	loader.Commit()
	if now != 0 {
		m.setClock(now)
		m.hasData = true
	}
	m.written, m.failure = m.written || written, nil
	meta := s.GetMetadata()
	m.applied, m.appliedTerm = meta.GetIndex(), meta.GetTerm()
	m.conf = meta.GetConfState()
	must(m.log.ApplySnapshot(m.snapshotHeader()))
	m.log.segments, m.log.openBytes = nil, 0
	// The skipped entries may have held replies, so the outcome of the sent requests is unknown.
	m.failSent("this member fell behind and was sent a snapshot")
	return nil
}
