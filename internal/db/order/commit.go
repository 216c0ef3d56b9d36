// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/cache"
)

// A commit is a reply that waits until every member that answers reads has the log up to a position.
// A command that has changed nothing waits too, since what it has read may not be committed yet.
type commit struct {
	number   uint64
	position uint64
	origin   *member // which is not waited for, as it applies the log before it replies; may be nil
	term     *Term
	since    time.Time
	patient  bool // it waits for longer than maxVacancy
	late     bool // the copy had been given up before, so position is not one of the term's log
	done     func(error)
}

// ErrDeposed ends a commit whose writes the next primary may lack. Span.Fate then tells which.
var ErrDeposed = fmt.Errorf("%w: another node has become the primary meanwhile", cache.ErrInDoubt)

var (
	errNoCopies      = fmt.Errorf("%w: the other hosts have not confirmed it within %v", cache.ErrInDoubt, maxVacancy)
	errClosedInDoubt = fmt.Errorf("%w: %w", cache.ErrInDoubt, cache.ErrClosed)
)

// Alone reports whether the writes of a term may be answered at once, as they go to no other member and no file.
func (t *Term) Alone() bool {
	return t.order.alone.Load() && !t.doubted()
}

// Err returns an error if another member is known to have acted as the primary since the term began.
func (t *Term) Err() error {
	if t.doubted() {
		return ErrDeposed
	}
	return nil
}

func (t *Term) doubted() bool { return t.doubts != t.order.doubts.Load() }

// Commit calls done when all that has been written so far may be answered, or with cache.ErrInDoubt.
// Any goroutine may call done, which must not block. The changes leave with the next Flush.
func (t *Term) Commit(done func(error)) { t.commit(false, done) }

// CommitPatiently is Commit without a limit of time. A Redis client that is disconnected has lost what it has
// popped, whereas one that waits learns the outcome when the network is whole again.
func (t *Term) CommitPatiently(done func(error)) { t.commit(true, done) }

func (t *Term) commit(patient bool, done func(error)) {
	o := t.order
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.addCommit(commit{position: o.logEnd(), term: t, patient: patient, done: done}, &then)
	o.advanceLocked(&then)
}

// Await is Commit for a caller that can wait.
func (t *Term) Await(ctx context.Context) error { return t.await(ctx, false) }

// AwaitPatiently is CommitPatiently for such a caller.
func (t *Term) AwaitPatiently(ctx context.Context) error { return t.await(ctx, true) }

func (t *Term) await(ctx context.Context, patient bool) error {
	if t.Alone() {
		return nil
	}
	result := make(chan error, 1)
	t.commit(patient, func(err error) { result <- err })
	t.order.flushLog()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: stored here and on its way: %w", cache.ErrNotReplicated, context.Cause(ctx))
	}
}

func (o *Order) addCommit(c commit, then *callbacks) {
	if o.closed {
		then.add(func() { c.done(errClosedInDoubt) })
		return
	}
	c.number, c.since = o.lastCommit.Add(1), time.Now()
	c.late = c.term.doubted()
	o.commits = append(o.commits, c)
}

// isRemoved reports whether this member will never have a primary again.
func (o *Order) isRemoved() bool { return o.View().HasRemoved(o.views.self) }

// A quorum is how far the members that are waited for have acknowledged.
type quorum struct {
	slowest       *member
	least, second uint64
}

func (o *Order) quorum() quorum {
	q := quorum{least: math.MaxUint64, second: math.MaxUint64}
	for _, f := range o.followers {
		if f.awaited() {
			q.add(f.member, f.acked)
		}
	}
	return q
}

func (q *quorum) add(m *member, acked uint64) {
	if acked < q.least {
		q.slowest, q.least, q.second = m, acked, q.least
	} else {
		q.second = min(q.second, acked)
	}
}

// without returns how far all but one member have acknowledged. That may be nil.
func (q *quorum) without(m *member) uint64 {
	if m != nil && m == q.slowest {
		return q.second
	}
	return q.least
}

// advanceLocked completes the commits and reads that are ready. Those of a deposed primary succeed if the
// next one has their changes.
func (o *Order) advanceLocked(then *callbacks) {
	q, leads, durable := o.quorum(), o.leading.Load(), o.durable()
	shown := min(o.flushed, durable.index)
	o.log.Pin(q.least)
	if leads {
		o.log.Commit(min(q.least, shown))
	}
	o.commits = slices.DeleteFunc(o.commits, func(c commit) bool {
		var err error
		switch inLog := !c.term.doubted(); {
		case inLog && leads && c.number <= durable.commit && c.position <= min(q.without(c.origin), durable.index):
		case inLog && !leads && c.position <= o.log.Committed():
		case c.term.settled():
			err = c.verdict()
		case o.reviewed.Sub(c.since) > maxVacancy && (!c.patient || o.isRemoved()):
			err = errNoCopies
		default:
			return false
		}
		done := c.done
		then.add(func() { done(err) })
		return true
	})
	o.advanceReads(then)
	for _, f := range o.followers {
		if f.feed != nil && f.notified < min(q.without(f.member), shown) {
			then.add(f.member.link.Wake)
		}
	}
	if leads && !o.Acts() && len(o.commits) == 0 && q.least >= o.log.Index() && !o.views.drained {
		o.views.drained = true
		o.wake()
	}
}
