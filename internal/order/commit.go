// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/invariant"
)

// A commit is a reply that waits until every member that answers reads has the log up to a position.
// A command that has changed nothing waits too, since what it has read may not be committed yet.
type commit struct {
	position uint64
	origin   *member // which is not waited for, as it applies the log before it replies; may be nil
	term     *Term
	since    time.Time
	done     func(error)
}

var (
	errDeposed       = fmt.Errorf("%w: another node has become the primary meanwhile", cache.ErrInDoubt)
	errClosedInDoubt = fmt.Errorf("%w: %w", cache.ErrInDoubt, cache.ErrClosed)
)

// Alone reports whether the writes of a term may be answered at once, as there is no other member.
func (t *Term) Alone() bool { return !t.order.company.Load() && !t.doubted() }

// Err returns an error if another member is known to have acted as the primary since the term began.
func (t *Term) Err() error {
	if t.doubted() {
		return errDeposed
	}
	return nil
}

func (t *Term) doubted() bool { return t.doubts != t.order.doubts.Load() }

// Commit calls done when all that has been written so far may be answered, or with cache.ErrInDoubt.
// Any goroutine may call done, which must not block. The changes leave with the next Flush.
func (t *Term) Commit(done func(error)) {
	o := t.order
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.addCommit(commit{position: o.config.Logged(), term: t, done: done}, &then)
	o.advanceLocked(&then)
}

// Await is Commit for a caller that can wait.
func (t *Term) Await(ctx context.Context) error {
	if t.Alone() {
		return nil
	}
	result := make(chan error, 1)
	t.Commit(func(err error) { result <- err })
	t.order.config.Flush()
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
	if invariant.Enabled {
		o.checkPosition(c.position)
	}
	c.since = time.Now()
	o.commits = append(o.commits, c)
	if o.reviewed.IsZero() {
		o.wake()
	}
}

// Advanced is called when the Progress of a peer may have changed.
func (o *Order) Advanced() {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.advanceLocked(&then)
	o.deliverAnswered(&then)
	if !o.vacant.IsZero() && o.hasClaimant() {
		o.wake()
	}
}

// KeepNothing is the result of Stable when no member has a use for what another has received.
const KeepNothing = math.MaxUint64

// Stable returns up to which change all members that answer reads have this member's log. They keep
// the later ones, to relay them to each other should this member be lost.
func (o *Order) Stable() uint64 { return o.stable.Load() }

// A quorum is how far the members that are waited for have acknowledged.
type quorum struct {
	slowest       *member
	least, second uint64
	members       int
}

func (o *Order) quorum() quorum {
	q := quorum{least: math.MaxUint64, second: math.MaxUint64}
	for _, m := range o.members {
		if m.gone {
			continue
		}
		progress := m.peer.Progress()
		if invariant.Enabled {
			m.counted = progress
		}
		if !progress.Awaited {
			continue
		}
		q.members++
		if progress.Acked < q.least {
			q.slowest, q.least, q.second = m, progress.Acked, q.least
		} else {
			q.second = min(q.second, progress.Acked)
		}
	}
	return q
}

func (q *quorum) has(c *commit) bool {
	if c.origin != nil && c.origin == q.slowest {
		return c.position <= q.second
	}
	return c.position <= q.least
}

// advanceLocked completes the commits that are ready.
func (o *Order) advanceLocked(then *callbacks) {
	if o.state.Claim == 0 && len(o.commits) == 0 && o.stable.Load() == KeepNothing {
		return
	}
	q := o.quorum()
	if q.members < 2 || (o.state.Claim == 0 && q.least >= o.state.Wrote) {
		o.stable.Store(KeepNothing)
	} else {
		o.stable.Store(q.least)
	}
	o.commits = slices.DeleteFunc(o.commits, func(c commit) bool {
		var err error
		if c.term.doubted() {
			err = errDeposed
		} else if !q.has(&c) {
			return false
		}
		if invariant.Enabled && err == nil {
			o.checkCommitted(&c)
		}
		done := c.done
		then.add(func() { done(err) })
		return true
	})
}

// reviewCommits reports the members for which the oldest commit waits.
func (o *Order) reviewCommits(now time.Time, then *callbacks) {
	if len(o.commits) == 0 {
		return
	}
	oldest := o.commits[0]
	var late []Peer
	for _, m := range o.members {
		progress := m.peer.Progress()
		if m.link != nil && progress.Awaited && progress.Acked < oldest.position {
			late = append(late, m.peer)
		}
	}
	then.add(func() { o.config.Overdue(oldest.position, now.Sub(oldest.since), late) })
}
