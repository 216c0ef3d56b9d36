// SPDX-License-Identifier: Apache-2.0

package order

import (
	"lateral/internal/gate"
	"lateral/internal/invariant"
)

// What always holds of an order, whatever other members send. Checking builds call these.

// checkGroup verifies that the gate is held exclusively, and whether a group of this member is open.
func (o *Order) checkGroup(open bool) {
	shared := o.gate.Try(gate.Shared)
	if shared {
		o.gate.RUnlock()
	}
	invariant.Check(!shared, "a group is used without the gate")
	invariant.Check(o.group.open.Load() == open, "groups nest, or one is used after its end")
}

// checkAnswer verifies that an answer will be committed with its changes, and only once.
func (r *Request) checkAnswer() {
	g := &r.order.group
	r.order.checkGroup(true)
	invariant.Check(g.term != nil, "a request is answered outside a term")
	for _, a := range g.answers {
		invariant.Check(a.request != r, "a request is answered twice")
	}
}

// The following are called under Order.mu.

// checkPosition precedes a new commit.
func (o *Order) checkPosition(position uint64) {
	if n := len(o.commits); n > 0 && position < o.commits[n-1].position {
		invariant.Fail("the position of commits falls from %d to %d", o.commits[n-1].position, position)
	}
}

// checkCommitted verifies that no member could still answer a read without a write that is answered now.
// A new call of Progress would not do: a member may have been admitted since the quorum was counted.
func (o *Order) checkCommitted(c *commit) {
	for _, m := range o.members {
		awaited := !m.gone && m.counted.Awaited && m != c.origin
		if awaited && m.counted.Acked < c.position {
			invariant.Fail("change %d is answered before it is committed: %s has %d", c.position, m.peer.Name(), m.counted.Acked)
		}
	}
}

// checkApplied verifies that the client of a call will read its own write.
func (c *Call) checkApplied() {
	if received := c.to.peer.Progress().Received; received < c.position {
		invariant.Fail("the reply for change %d is delivered before it is applied: this member has %d", c.position, received)
	}
}

// checkRole follows a review.
func (o *Order) checkRole() {
	invariant.Check(o.Acts() == o.state.Acting, "the announced role differs from the term")
	invariant.Check(!o.Acts() || o.HasViews() || o.state.Fitness != Unloaded, "the primary has no full copy")
	invariant.Check(o.writers.Load() >= 0, "a term was left more often than it was entered")
}
