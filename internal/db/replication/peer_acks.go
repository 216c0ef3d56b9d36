// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A follower commits its own writes by the rule of the primary, one hop earlier. With the log it is sent the
// names of the followers that the primary waits for, and these acknowledge to it too. One that the primary begins
// to wait for later is not current before it has all earlier records (follower.joinAt), so it cannot be missed.
//
// This only saves time. The reply of the primary follows in any case, also if two followers have no link.

// A peerAck says that a follower has applied and written the log of an epoch up to an index.
type peerAck struct {
	first   uint64
	primary cache.NodeID
	index   uint64
}

// A loggedCall is an attempt whose reply has come in the end mark at an index, and in no message yet.
type loggedCall struct{ id, index uint64 }

// appendAwaited lists the followers that writes wait for, but for one. It lists none while they also wait for the
// primary's disk or for light hosts, of which only the primary knows.
func (l *Lead) appendAwaited(list []cache.NodeID, except *replicaState) []cache.NodeID {
	if l.core.state.Syncs || l.syncs.soleCopy.Load() || len(l.core.View().Lights) > 0 {
		return list
	}
	for process, f := range l.replicas {
		if f != except && f.awaited() {
			list = append(list, process)
		}
	}
	slices.Sort(list)
	return list
}

func (f *Following) ackToOrigins(then *callbacks) {
	for _, process := range f.core.followed.origins {
		m := f.memberList.linkedProcess(process)
		if m == nil {
			continue
		}
		ack := binary.AppendUvarint(append(make([]byte, 0, 32), peerAckMessage), f.epoch.First)
		ack = binary.AppendUvarint(binary.AppendUvarint(ack, uint64(f.epoch.Process)), f.syncs.ackableIndex())
		link := m.link
		then.add(func() { link.Send(ack, true) })
	}
	f.core.followed.origins = f.core.followed.origins[:0]
}

func (f *Following) receivePeerAck(m *member, in *valuecodec.Reader, then *callbacks) {
	ack := peerAck{in.Uvarint64(), cache.NodeID(in.Uvarint64()), in.Uvarint64()}
	if in.Bad != "" {
		return
	}
	m.acked = ack
	if f.core.followed.complete {
		f.commitByPeers(then)
	}
}

// ackedByPeers returns up to where this follower knows all copies to have the log.
func (f *Following) ackedByPeers() uint64 {
	if len(f.core.followed.awaited) == 0 { // the primary has not named them yet, or says so itself with each record
		return 0
	}
	index := f.core.followed.applied
	for _, process := range f.core.followed.awaited {
		m := f.memberList.linkedProcess(process)
		if m == nil || m.acked.first != f.epoch.First || m.acked.primary != f.epoch.Process {
			return 0
		}
		index = min(index, m.acked.index)
	}
	return index
}

// commitByPeers ends the reads and calls of a whole copy that wait no longer.
func (f *Following) commitByPeers(then *callbacks) {
	f.core.log.Commit(f.ackedByPeers())
	f.lead.advanceLocked(then)
	f.calls.answerLogged()
	f.calls.deliverAnswered(then)
}

// answerLogged does for the calls that are committed what their reply messages would.
func (cs *Calls) answerLogged() {
	if len(cs.logged) == 0 {
		return
	}
	isReplica := cs.core.View().IsCurrent(cs.core.config.Node) // see Request.recordsReply
	cs.logged = slices.DeleteFunc(cs.logged, func(l loggedCall) bool {
		c := cs.sent[l.id]
		if c == nil || c.answered || c.link != cs.core.followed.link || !isReplica {
			return true
		}
		if l.index > cs.core.log.Committed() {
			return false
		}
		c.answered, c.position = true, l.index
		cs.answered = append(cs.answered, c)
		return true
	})
}

// noteOrigin has the next acknowledgement go to the origin of a request too, if the primary waits for that origin.
func (f *followState) noteOrigin(process cache.NodeID) {
	if slices.Contains(f.awaited, process) && !slices.Contains(f.origins, process) {
		f.origins = append(f.origins, process)
	}
}
