// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"time"
)

// A blocked pop waits on the primary, which learns of its host's death only after DownAfter. An item that is pushed in
// the meantime would be popped for nobody. It cannot be put back later, because a host that is only partitioned may have
// delivered it. So before the primary hands an item to another host's blocked pop, it asks that host for a sign of life.
// This is a roll call. If the host does not answer, its waiting requests are returned to it first.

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

// A rollCallProbe is the unanswered probe on one member's link, which all roll calls share. core.mu guards it.
type rollCallProbe struct {
	sent    time.Duration // the time in the probe; see probes.began
	waiting []*rollCall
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
		m.rollCall.waiting = append(m.rollCall.waiting, call)
		if len(m.rollCall.waiting) == 1 {
			m.rollCall.sent = time.Since(e.calls.probes.began)
			m.link.Send(binary.AppendUvarint([]byte{probeMessage}, uint64(m.rollCall.sent)), true)
			e.calls.probes.expect(m)
		}
	}
	e.finishIfComplete(call)
}

func (e *Executor) finishIfComplete(call *rollCall) {
	if call.missing == 0 {
		e.core.queue.push(executorJob{call: func() { call.done(time.Since(call.firstAnswer) <= maxAnswerAge) }})
	}
}

// endRollCall stops waiting for a member, which has answered or is losing its parked requests.
func (e *Executor) endRollCall(m *member) {
	for _, call := range m.rollCall.waiting {
		call.missing--
		e.finishIfComplete(call)
	}
	m.rollCall = rollCallProbe{}
}

// receiveRollCallAnswer handles the time that a member has echoed in a pong.
func (e *Executor) receiveRollCallAnswer(m *member, echoed time.Duration) {
	if echoed < m.rollCall.sent {
		return
	}
	for _, call := range m.rollCall.waiting {
		if call.firstAnswer.IsZero() {
			call.firstAnswer = time.Now()
		}
	}
	e.endRollCall(m)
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
