// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"slices"
	"time"
)

// A blocked pop waits on the primary, which cannot see whether its client is still connected, and learns of its host's
// death only after DownAfter. So before the primary hands an item to another host's blocked pop, it sends that host a
// probe. This is a roll call. The host withdraws the requests of the clients that have gone before it answers (see
// calls_hangups.go). If it does not answer, all its waiting requests are returned to it.

// An Origin identifies the link on which a request has arrived. The zero Origin stands for this host.
type Origin struct {
	member *member
	link   Link
}

// Origin returns the link on which the request has arrived.
func (r *Request) Origin() Origin { return Origin{r.from, r.link} }

// A rollCall waits for a sign of life from several hosts. core.mu guards it.
type rollCall struct {
	missing     int       // the hosts that have neither answered nor lost their parked requests
	firstAnswer time.Time // zero until a host has answered
	done        func(fresh bool)
}

// A rollCallProbe is the unanswered probe of a roll call on one member's link. An earlier probe cannot stand in for it,
// because a client may have gone since the member has answered that one. core.mu guards it.
type rollCallProbe struct {
	sent time.Duration // the time in the probe; see probes.began
	call *rollCall
}

// maxAnswerAge is how long the answer to a roll call counts as a sign of life. An answer can be older when it is used,
// because it has waited for a slow script, or for the answer of another host.
const maxAnswerAge = 20 * time.Millisecond

// CallRoll asks the origins of parked requests for a sign of life. It calls done when each origin has either answered or
// lost its parked requests. done runs under the exclusive command lock, within a group. fresh is false if an answer is
// outdated by then, or if no host has answered.
func (e *Executor) CallRoll(origins []Origin, done func(fresh bool)) {
	e.core.mu.Lock()
	defer e.core.mu.Unlock()
	call := &rollCall{done: done}
	for _, o := range origins {
		m := o.member
		// The link has closed, so a job that returns its requests is already queued.
		if m.link != o.link {
			continue
		}
		call.missing++
		m.rollCalls = append(m.rollCalls, rollCallProbe{e.calls.probes.send(m), call})
		e.calls.probes.expect(m)
	}
	e.finishIfComplete(call)
}

func (e *Executor) finishIfComplete(call *rollCall) {
	if call.missing == 0 {
		e.core.queue.push(executorJob{call: func() { call.done(time.Since(call.firstAnswer) <= maxAnswerAge) }})
	}
}

// endRollCalls stops the first count roll calls from waiting for a member, which has answered them or is losing its
// parked requests.
func (e *Executor) endRollCalls(m *member, count int) {
	for _, probe := range m.rollCalls[:count] {
		probe.call.missing--
		e.finishIfComplete(probe.call)
	}
	m.rollCalls = slices.Delete(m.rollCalls, 0, count)
}

// receiveRollCallAnswer handles the time that a member has echoed in a pong.
func (e *Executor) receiveRollCallAnswer(m *member, echoed time.Duration) {
	if m.backlog.probe != 0 && m.backlog.probe <= echoed {
		m.backlog = backlog{}
	}
	answered := 0
	for ; answered < len(m.rollCalls) && m.rollCalls[answered].sent <= echoed; answered++ {
		if call := m.rollCalls[answered].call; call.firstAnswer.IsZero() {
			call.firstAnswer = time.Now()
		}
	}
	e.endRollCalls(m, answered)
}

// reconcileRollCalls returns the parked requests of the members that have not answered within downAfter. A member that
// is still alive sends them again.
func (e *Executor) reconcileRollCalls(downAfter time.Duration) {
	for _, m := range e.memberList.members {
		if m.link != nil && m.link.Silence() >= downAfter {
			m.backlog = backlog{possible: true}
		} else if m.participates() {
			e.probeBacklog(m)
		}
		if len(m.rollCalls) > 0 && max(m.link.Silence(), time.Since(e.calls.probes.began)-m.rollCalls[0].sent) >= downAfter {
			e.core.queue.push(executorJob{abandon: m.link})
			e.endRollCalls(m, len(m.rollCalls))
		}
	}
}

// A backlog holds the requests that have waited in a link during an outage. Their clients may have given up, so they
// are returned to their host, which sends them again for the clients that are still there. core.mu guards it.
type backlog struct {
	possible bool          // the link has been silent
	probe    time.Duration // the probe whose pong marks the end of the backlog, or 0 if none has been sent
}

// probeBacklog is called when a member has been heard from.
func (e *Executor) probeBacklog(m *member) {
	if m.backlog.possible && m.backlog.probe == 0 {
		m.backlog.probe = e.calls.probes.send(m)
	}
}

// isFromBacklog reports whether a request that has just arrived from a member may have waited during an outage.
func (e *Executor) isFromBacklog(m *member) bool {
	e.probeBacklog(m)
	return m.backlog.possible
}
