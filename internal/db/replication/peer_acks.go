// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A replica can commit its own clients' writes one network hop earlier than the primary could tell
// it, by applying the primary's rule itself. Along with the log, the primary sends the list of the
// other replicas that it waits for. Those replicas acknowledge to the origin of a request as well
// as to the primary.
//
// The list may be outdated, but that is safe. A replica that the primary starts to wait for later
// does not become in sync until it has all earlier records (replicaState.joinAt).
//
// This is only an optimization. The primary's reply message follows in any case, even if two
// replicas have no link to each other.

// A peerAck tells another replica that the sender has applied and written the log up to an index.
// The fields first and primary identify the epoch, by its number and its primary's process.
type peerAck struct {
	first   uint64
	primary cache.NodeID
	index   uint64
}

// A loggedCall is a call whose reply has arrived in the log, at the given index, but not yet in a
// reply message.
type loggedCall struct{ id, index uint64 }

// appendAwaited appends the replicas that writes wait for, leaving out except. It appends nothing
// while writes also wait for the primary's disk or for light hosts, because only the primary can
// track those.
func (l *Lead) appendAwaited(list []cache.NodeID, except *replicaState) []cache.NodeID {
	if l.syncs.gatesWrites() || len(l.core.View().Lights) > 0 {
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

// ackedByPeers returns the index up to which this replica knows that all awaited replicas have the
// log, or 0.
func (f *Following) ackedByPeers() uint64 {
	// Without a list of replicas, nothing can be concluded. Either the primary has not sent the
	// list yet, or the list is empty and the primary reports the commit index itself.
	if len(f.core.followed.awaited) == 0 {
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

// commitByPeers advances the commit index from the other replicas' acknowledgements, and completes
// the reads and calls that were waiting for it. The local data must be complete.
func (f *Following) commitByPeers(then *callbacks) {
	f.core.log.Commit(f.ackedByPeers())
	f.lead.advanceLocked(then)
	f.calls.answerLogged()
	f.calls.deliverAnswered(then)
}

// answerLogged finds the calls whose reply has arrived in the log and is committed, and treats them
// as if their reply message had arrived.
func (cs *Calls) answerLogged() {
	if len(cs.logged) == 0 {
		return
	}
	// A reply from the log counts only if this host is itself an in-sync replica; see
	// Request.recordsReply. It does not count while writes wait for syncs, because only the reply
	// message proves that the primary has synced the request's whole group.
	counts := cs.core.View().IsInSync(cs.core.config.Node) && !cs.core.state.Syncs
	cs.logged = slices.DeleteFunc(cs.logged, func(l loggedCall) bool {
		c := cs.sent[l.id]
		if c == nil || c.answered || c.link != cs.core.followed.link || !counts {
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

// noteOrigin records that a request from the given process has been applied, so that the process
// gets the next acknowledgement too. It does so only if the primary waits for that process.
func (f *followState) noteOrigin(process cache.NodeID) {
	if slices.Contains(f.awaited, process) && !slices.Contains(f.origins, process) {
		f.origins = append(f.origins, process)
	}
}
