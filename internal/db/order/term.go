// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// A Term is a time in which this member acts as the primary.
type Term struct {
	order  *Order
	claim  uint64
	epoch  view.EpochID
	doubts uint64 // Order.doubts at its beginning
	ctx    context.Context
	cancel context.CancelFunc
}

// Lasts reports whether the term has not ended. A writer that has entered it may finish in either case.
func (t *Term) Lasts() bool { return t.order.term.Load() == t }

// Context ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Enter returns the current term, or nil if this member does not act. Until Leave, no linked member
// runs writes. The caller must not wait for other members or for clients meanwhile.
func (o *Order) Enter() *Term {
	if o.term.Load() == nil {
		return nil
	}
	o.writers.Add(1)
	t := o.term.Load() // a resignation that has not seen this writer has ended the term before
	if t == nil {
		o.Leave()
	}
	return t
}

// Join is Enter for a change that the primary makes by itself. It also succeeds while the last writers of a term
// finish, since they may need room.
func (o *Order) Join() (entered bool) {
	for writers := o.writers.Load(); writers > 0; writers = o.writers.Load() {
		joined := o.writers.CompareAndSwap(writers, writers+1)
		if joined {
			return true
		}
	}
	return o.Enter() != nil
}

// Writing reports whether this member acts, or still has writers.
func (o *Order) Writing() bool { return o.Acts() || o.writers.Load() > 0 }

// Acts reports whether this member is the primary.
func (o *Order) Acts() bool { return o.term.Load() != nil }

// Leave follows an Enter that has returned a term.
func (o *Order) Leave() {
	last := o.writers.Add(-1) == 0
	if last && o.term.Load() == nil {
		o.wake()
	}
}

// maxVacancy bounds the wait of a command for a primary. It outlasts the default of TakeoverAfter.
const maxVacancy = 40 * time.Second

var errNoPrimary = fmt.Errorf("%w: no node has become the primary within %v", cache.ErrLoading, maxVacancy)

func (o *Order) beginTerm() {
	t := &Term{order: o, claim: o.state.Claim, epoch: o.View().Epoch(), doubts: o.doubts.Load()}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	o.state.Acting, o.views.drained = true, false
	o.term.Store(t)
}

func (o *Order) endTerm() {
	t := o.term.Swap(nil)
	if t == nil {
		return
	}
	o.state.Acting = false
	t.cancel()
	o.queue.push(job{endOfTerm: true})
}
