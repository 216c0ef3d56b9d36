// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/internal/db/replication/view"
)

// A deposed primary may have log records that the new primary never received. It then discards its
// data for a full sync, so its pending commits cannot complete through the log. Instead, the view
// shows up to which index the new primary continued the old log.
//
// For example, if the old log ends at index 12 and the new epoch starts at 10, the writes up to 10
// survived, and 11 and 12 did not. That result is final once the new primary has answered a
// barrier, because all in-sync hosts then have the new primary's log.

// A settlement tells a deposed primary which of its uncommitted writes have survived. It holds the
// view as of the moment when the new primary answered an empty request (a barrier). It applies to
// the writes whose local data had been discarded before that request was sent.
type settlement struct {
	view         *view.View
	dataDiscards uint64 // how often this host had discarded its data when it sent the request
}

// errUndone fails a commit whose last record did not survive the failover. Earlier writes of the
// same commit may have survived.
var errUndone = fmt.Errorf("%w, without the end of this host's log", ErrDeposed)

// A Span is the range of a term's log that contains the changes of one command, if the command made
// any.
type Span struct {
	Term     *Term
	From, To uint64 // Replicator.Index before and after the command
}

// spanOfRecord returns the span of the one record with the given index. Its fate is never partial.
func (t *Term) spanOfRecord(index uint64) Span {
	return Span{Term: t, From: max(index, 1) - 1, To: index}
}

// SpanOfGroup returns a span that has the same fate as the caller's open group. It starts the group in the
// log, so that the group has a position even if it has written nothing.
func (t *Term) SpanOfGroup() Span {
	t.lead.core.queue.executor.Changing()
	return t.spanOfRecord(t.lead.core.log.Index())
}

// SpanOfLastGroup returns a span that survives if all finished writes do. Any later commit covers it.
func (t *Term) SpanOfLastGroup() Span { return t.spanOfRecord(t.lead.core.logEnd()) }

// Epoch returns a number that is equal for all terms of one tenure as the primary.
func (t *Term) Epoch() uint64 { return t.epoch.First }

// WasReplaced reports whether this host has been the primary, and a later epoch has begun since.
func (o *Replicator) WasReplaced() bool {
	t := o.lastTerm.Load()
	return t != nil && t.epoch != o.View().Epoch()
}

// Fate reports what became of the span's changes after their commit failed with ErrDeposed. kept
// means that all of them survived, and undone that none did. If both are false, the outcome is
// unknown.
func (s Span) Fate() (kept, undone bool) {
	if s.Term == nil || !s.Term.settled() {
		return false, false
	}
	end, exact := s.Term.lead.settlement.Load().view.End(s.Term.epoch)
	kept = s.To <= end
	return kept, exact && !kept && s.From >= end
}

// settled reports whether this host, after being deposed, has learned from the new primary which
// writes of this term have survived.
func (t *Term) settled() bool {
	s := t.lead.settlement.Load()
	return s != nil && s.dataDiscards > t.dataDiscards
}

// settledResult returns the result of a deposed primary's commit, once it is known which writes
// have survived.
func (c *pendingCommit) settledResult() error {
	if c.afterDiscard {
		return ErrDeposed
	}
	kept, undone := c.term.spanOfRecord(c.position).Fate()
	switch {
	case kept:
		return nil
	case undone:
		return errUndone
	}
	return ErrDeposed
}

func (l *Lead) settle(dataDiscards uint64, barrierErr error) {
	var then callbacks
	l.core.mu.Lock()
	defer l.core.unlock(&then)
	l.settling = false
	if wasAnswered(barrierErr) {
		l.settlement.Store(&settlement{l.core.View(), dataDiscards})
		l.advanceLocked(&then)
	}
}

// wasAnswered reports whether a primary has committed a barrier (a request that changes nothing),
// given the barrier's error.
func wasAnswered(barrierErr error) bool {
	return barrierErr == nil || errors.Is(barrierErr, errLogSkipped)
}

// reconcileSettlement finds out the outcome of pending commits after this host has been deposed and
// has discarded its log. It sends an empty request to the new primary; once that is answered, the
// view shows which writes have survived.
func (o *Replicator) reconcileSettlement(now time.Time) {
	needed := slices.ContainsFunc(o.Lead.commits, func(c pendingCommit) bool { return c.term.dataDiscarded() })
	if !needed || o.Lead.settling {
		return
	}
	o.Lead.settling = true
	dataDiscards := o.dataDiscards.Load()
	o.Calls.addBarrier(nil, now, func(_ []byte, err error) { o.Lead.settle(dataDiscards, err) })
}
