// SPDX-License-Identifier: Apache-2.0

package order

import (
	"lateral/internal/base/invariant"
	"lateral/internal/db/gate"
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

// checkRole follows a review, under Order.mu.
func (o *Order) checkRole() {
	invariant.Check(o.Acts() == o.state.Acting, "the announced role differs from the term")
	invariant.Check(!o.Acts() || o.HasViews(), "a member acts without a view")
	invariant.Check(o.writers.Load() >= 0, "a term was left more often than it was entered")
}
