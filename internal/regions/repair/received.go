// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// A key that is absent from this node may have expired here because a change that extended its TTL
// never arrived. Denying that key would delete it on all nodes. A TTL change has a time but names no
// writer, so a coverage often cannot show whether it has arrived. This node therefore records the
// time up to which it has received the changes of each member that keeps files.
//
// The time at which a link closed is no substitute: the link may have closed before the first round
// completed, or may have been dead for a while before this node noticed.

// nothingReceived is the StoredMember.Received of a member none of whose changes are known to have
// arrived.
const nothingReceived = 1

// receivedUntil returns the time (Unix ms) up to which a closing link has delivered the peer's log,
// or 0 if that is unknown.
func (l *link) receivedUntil(now int64) int64 {
	heard, _ := l.rp.frontier.Progress(l.peer.Member.ID())
	return deliveredUntil(l.peer.Member.State(), heard, now, l.rp.c.Heartbeat)
}

// deliveredUntil returns the time (Unix ms) up to which the log of a member in the given state has
// arrived. "heard" is the version time in the member's last progress report.
func deliveredUntil(state mesh.MemberState, heard uint64, now int64, heartbeat time.Duration) int64 {
	if !state.Intact {
		return min(now, max(cache.Stamp{Time: heard}.UnixMilli(), nothingReceived))
	}
	received := cache.Stamp{Time: max(heard, state.Written)}.UnixMilli()
	// A peer reports its progress once per heartbeat. Unless it has a backlog, it sends the changes
	// since its last report before its goodbye.
	if state.Left && now-received <= 2*heartbeat.Milliseconds() {
		return now
	}
	return min(now, received)
}

// receivedFrom returns the time (Unix ms) up to which this node has received the changes of a member
// that is not linked. The caller holds restartWait.mu.
func (u *restartWait) receivedFrom(member *StoredMember, linkTimeout time.Duration) int64 {
	if member.Received != 0 {
		return member.Received
	}
	// No time was recorded, usually because this node crashed while the link was up. Allow for a link
	// that was already dead, unless the files contain a later write of the member.
	received := max(member.Until-2*linkTimeout.Milliseconds(), nothingReceived)
	for _, coverage := range u.files().Coverages {
		for writer, last := range coverage.Writers {
			if writer.String() == member.Node {
				received = max(received, min(member.Until, cache.Stamp{Time: last}.UnixMilli()))
			}
		}
	}
	return received
}

// lastTogether returns the time (Unix ms) up to which this node has received the changes that the
// peer may have from its earlier processes, or 0.
func (u *restartWait) lastTogether(l *link) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	until := u.together[l.memberName()]
	// The peer may since have merged older changes from the files of a member that this node lacks.
	for _, member := range u.members {
		if member.Missing || u.awaited[member.Name] {
			until = min(until, u.receivedFrom(member, l.rp.c.LinkTimeout))
		}
	}
	return until
}
