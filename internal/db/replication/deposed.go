// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/internal/db/replication/view"
)

// A deposed primary whose log has gone further than its successor's is refilled, so the log does not commit its
// writes under way. The view says up to where the successor has continued that log. That is final once the
// successor has answered a barrier, as all current copies then have its log and no other.

// A settlement is the view in force when such a barrier was answered.
type settlement struct {
	view         *view.View
	dataDiscards uint64 // core.dataDiscards when the barrier was sent
}

// errUndone ends a commit whose last record the history lacks. Earlier writes of the same commit may count.
var errUndone = fmt.Errorf("%w, without the end of this host's log", ErrDeposed)

// A Span is the part of a term's log that has the changes of a command, if it has made any.
type Span struct {
	Term     *Term
	From, To uint64 // Order.Index before and after the command
}

// Fate follows a commit that has failed with ErrDeposed. It reports whether the history has all of the span, or
// none of it. If both are false, that is not known.
func (s Span) Fate() (kept, undone bool) {
	if s.Term == nil || !s.Term.settled() {
		return false, false
	}
	end, exact := s.Term.lead.settlement.Load().view.End(s.Term.epoch)
	kept = s.To <= end
	return kept, exact && !kept && s.From >= end
}

func (t *Term) settled() bool {
	s := t.lead.settlement.Load()
	return s != nil && s.dataDiscards > t.dataDiscards
}

// settledResult returns the result of a commit whose term is settled.
func (c *pendingCommit) settledResult() error {
	if c.afterDiscard {
		return ErrDeposed
	}
	kept, undone := Span{Term: c.term, From: max(c.position, 1) - 1, To: c.position}.Fate()
	switch {
	case kept:
		return nil
	case undone:
		return errUndone
	}
	return ErrDeposed
}

func (l *Lead) settle(doubts uint64, barrierErr error) {
	var then callbacks
	l.core.mu.Lock()
	defer l.core.unlock(&then)
	l.settling = false
	if wasAnswered(barrierErr) {
		l.settlement.Store(&settlement{l.core.View(), doubts})
		l.advanceLocked(&then)
	}
}

// wasAnswered reports whether a barrier with that result has been committed by a primary.
func wasAnswered(barrierErr error) bool {
	return barrierErr == nil || errors.Is(barrierErr, errLogSkipped)
}

// reconcileSettlement sends a barrier if a commit waits for one.
func (o *Replicator) reconcileSettlement(now time.Time) {
	needed := slices.ContainsFunc(o.Lead.commits, func(c pendingCommit) bool { return c.term.dataDiscarded() })
	if !needed || o.Lead.settling {
		return
	}
	o.Lead.settling = true
	doubts := o.dataDiscards.Load()
	o.Calls.addBarrier(nil, now, func(_ []byte, err error) { o.Lead.settle(doubts, err) })
}
