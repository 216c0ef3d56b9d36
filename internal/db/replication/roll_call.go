// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"time"
)

// A blocked pop waits on the primary, which learns of its host's death only after DownAfter. An item that is pushed in
// the meantime would be popped for nobody. It cannot be put back later, because a host that is only partitioned may have
// delivered it. So before a request writes a key that another host's pop is waiting for, the primary asks that host for
// a sign of life. If the host does not answer, its waiting requests are returned to it first.

// A rollCall is a probe that postponed requests are waiting for. core.mu guards it.
type rollCall struct {
	sent    time.Duration // the time in the probe; see probes.began
	waiting []*Request
}

// ConfirmHostOf makes the request wait until the origin of a parked request has shown that it is alive, or has lost its
// parked requests. The caller must postpone the request if AwaitsHosts returns true afterwards.
func (r *Request) ConfirmHostOf(parked *Request) {
	// A request from the same link is a sign of life itself.
	if parked.Local() || r.SharesOrigin(parked) {
		return
	}
	e := r.executor
	e.core.mu.Lock()
	defer e.core.mu.Unlock()
	m := parked.from
	call := &m.rollCall
	if n := len(call.waiting); n > 0 && call.waiting[n-1] == r {
		return
	}
	r.rollCalls.Add(1)
	call.waiting = append(call.waiting, r)
	switch {
	case m.link != parked.link:
		// The link has closed, so a job that returns its requests is already queued.
		e.endRollCall(m)
	case len(call.waiting) == 1:
		call.sent = time.Since(e.calls.probes.began)
		m.link.Send(binary.AppendUvarint([]byte{probeMessage}, uint64(call.sent)), true)
		e.calls.probes.expect(m)
	}
}

// SharesOrigin reports whether two requests have arrived on the same link, or are both from this host.
func (r *Request) SharesOrigin(other *Request) bool { return r.link == other.link }

// endRollCall resumes the requests that wait for a member.
func (e *Executor) endRollCall(m *member) {
	for _, r := range m.rollCall.waiting {
		if r.rollCalls.Add(-1) == 0 {
			e.core.queue.push(executorJob{resume: r})
		}
	}
	m.rollCall = rollCall{}
}

// receiveRollCallAnswer handles the time that a member has echoed in a pong.
func (e *Executor) receiveRollCallAnswer(m *member, echoed time.Duration) {
	if echoed >= m.rollCall.sent {
		e.endRollCall(m)
	}
}

// reconcileRollCalls returns the parked requests of the members that have not answered within downAfter. A member that
// is still alive sends them again.
func (e *Executor) reconcileRollCalls(downAfter time.Duration) {
	for _, m := range e.memberList.members {
		if len(m.rollCall.waiting) > 0 && max(m.link.Silence(), time.Since(e.calls.probes.began)-m.rollCall.sent) >= downAfter {
			e.core.queue.push(executorJob{abandon: m.link})
			e.endRollCall(m)
		}
	}
}
