// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/converge"
)

// handleMemberSet handles the set of members that the peer counts.
func (l *Link) handleMemberSet(s *Payload) error {
	if len(s.Rest)%10 != 0 || len(s.Rest)/10 > converge.MaxMembers {
		s.Fail("a list of the wrong length")
		return s.Err()
	}
	set := make([]converge.Member, 0, len(s.Rest)/10)
	for s.Rest != "" {
		m := converge.Member{ID: cache.NodeID(s.Uint64())}
		flags := s.Take(2)
		m.Standing, m.Receives = converge.Standing(flags[0]), flags[1] == 1
		if m.Standing > converge.Gone {
			return ProtocolErrorf("a member of standing %d", m.Standing)
		}
		set = append(set, m)
	}
	if l.m.listsSelfAsEnded(set) {
		l.m.rejoin(textfmt.Host(l.peer.Name()))
	}
	l.m.frontier.Reckons(l.peer.id, set)
	l.m.On.MembersReported.emit() // before a lease that follows this frame
	l.m.On.MembersEnded.emit()
	return nil
}

// A live node that others have stopped counting is refused by them from then on: they have
// purged tombstones that it never received. So it closes its links and joins again with a new
// id. Its elements may have been removed in the meantime; Config.Rejoined gets the times up to
// which its data is reliable.

// rejoinPause is the least time between two rejoins. One rejoin is enough, unless members that
// take each other for dead keep being told so. A firewall that rejects now and then has that
// effect too, and the clients of a database wait meanwhile.
const rejoinPause = 2 * time.Second

// An Absence describes what a node had when others stopped counting it.
type Absence struct {
	Heard uint64 // everything that any member wrote up to this version time is here
	Acked uint64 // every change of this node up to this version time has reached some peer
	// All says that every member rejoins. None may drop its elements to fetch them from the others.
	All bool
}

// WithdrawStable makes a stable time that is later than now unknown until Rejoin has taken
// effect. It is later only if the clocks of all members were ahead.
func (m *Mesh) WithdrawStable(now uint64) {
	if m.frontier.Stable() > now {
		m.allAhead.Store(true)
		m.frontier.Withdraw()
	}
}

// Rejoin makes this node leave its mesh and join again with a new id, because the version
// times that it announced are no longer valid. Everything it wrote after the given version
// time now has that time; peers get these elements by a sync, not from the log.
func (m *Mesh) Rejoin(after uint64) {
	m.mu.Lock()
	m.rejoinAckedLimit = min(after, m.ackedTimeLocked())
	m.mu.Unlock()
	m.c.Log.Drop()
	m.rejoinAs("its clock was ahead", "clock was set back; rejoining with a new id")
}

// rejoin does the same when a member takes this node for dead.
func (m *Mesh) rejoin(by string) {
	m.rejoinAs(by, "taken for dead by a peer; rejoining with a new id")
}

func (m *Mesh) rejoinAs(reason, msg string) {
	if m.c.NewID == nil || m.isClosing() || !m.rejoining.CompareAndSwap(false, true) {
		return
	}
	m.group.Go(func() error {
		defer func() {
			if m.rejoining.Store(false); m.allAhead.Load() && m.work.Err() == nil { // withdrawn meanwhile
				m.rejoinAs(reason, msg)
			}
		}()
		m.mu.Lock()
		wait := time.Until(m.joined.Add(rejoinPause))
		m.mu.Unlock()
		if sleep.For(m.work, wait); m.work.Err() != nil || m.isClosing() {
			return nil
		}
		m.c.Logger.Warn(msg, "reason", reason, "id", m.ID())
		m.switchID()
		return nil
	})
}

// switchID ends all links with a goodbye and takes a new id.
func (m *Mesh) switchID() {
	m.mu.Lock()
	m.switchingID = true // no link is adopted from now on
	m.dialer.stopDialLoops()
	m.mu.Unlock()
	peers := m.flush(m.work)
	m.On.Leaving.emit()
	m.closeAll()
	for _, p := range peers {
		p.waitGone(m.work)
	}

	m.supervisor.restartLoads() // before Rejoined drops elements
	m.On.Rejoining.emit()
	was := m.absence()
	dropped := m.DropStale() // removals by the members that refuse this node were missed
	next := m.c.NewID()
	m.frontier.Restart(next)
	m.c.Rejoined(next, was)
	m.memberList.id.Store(uint64(next))
	m.mu.Lock()
	m.ackedByDropped = m.highestAckedLocked()
	m.dialer.clearResults() // first: without its member, an old refusal would count as the end of a process
	m.memberList.clear()    // their logs are read from the beginning again
	m.switchingID, m.joined = false, time.Now()
	m.mu.Unlock()
	m.supervisor.restartLoads() // again, now that the old peers and their comparisons are gone
	m.On.Rejoined.emit()
	m.c.Logger.Info("rejoined", "id", next, "dropped", dropped)
	m.rowChanged()
	sleep.Wake(m.dialer.restartLoops)
}

// flush waits until linked peers have acknowledged what was written here, for at most
// flushTime, and returns them.
func (m *Mesh) flush(ctx context.Context) []*Member {
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	last, peers := m.Logged(), m.memberList.Linked()
	for _, p := range peers {
		p.waitAcked(ctx, last)
	}
	return peers
}

func (m *Mesh) absence() (a Absence) {
	a.Heard, _ = m.frontier.F()
	a.All = m.allAhead.Swap(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	if a.Acked = m.ackedTimeLocked(); m.rejoinAckedLimit != 0 {
		a.Acked = min(a.Acked, m.rejoinAckedLimit)
	}
	m.rejoinAckedLimit = 0
	return a
}

// ackedTimeLocked returns the version time up to which every change of this node has reached some
// peer.
func (m *Mesh) ackedTimeLocked() uint64 {
	most, now := m.highestAckedLocked(), m.c.Now().UnixMilli()
	if first := m.c.Log.Status().First; most+1 < first && m.trimmedUnackedTime != 0 {
		return m.trimmedUnackedTime
	}
	if lag := m.c.Log.Lag(most, now); lag.Changes > 0 {
		now -= lag.Millis + 1
	}
	return cache.StampAt(now, 0).Time
}

// listsSelfAsEnded reports whether the set lists this node's id as ended.
func (m *Mesh) listsSelfAsEnded(set []converge.Member) bool {
	return slices.ContainsFunc(set, func(s converge.Member) bool { return s.ID == m.ID() && s.Standing != converge.Counting })
}

// HasRejoined reports whether the endpoint has had another id before.
func (m *Mesh) HasRejoined() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.joined.IsZero()
}
