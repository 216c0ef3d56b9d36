// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication/view"
)

// A Term is a time in which this member acts as the primary.
type Term struct {
	lead         *Lead
	epochNumber  uint64
	epoch        view.EpochID
	dataDiscards uint64 // core.dataDiscards at its beginning
	ctx          context.Context
	cancel       context.CancelFunc
}

// Lasts reports whether the term has not ended. A writer that has entered it may finish in either case.
func (t *Term) Lasts() bool { return t.lead.core.term.Load() == t }

// Context ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Enter returns the current term, or nil if this member does not act. Until Leave, no linked member
// runs writes. The caller must not wait for other members or for clients meanwhile.
func (e *Executor) Enter() *Term {
	if e.core.term.Load() == nil {
		return nil
	}
	e.core.writers.Add(1)
	t := e.core.term.Load() // a resignation that has not seen this writer has ended the term before
	if t == nil {
		e.Leave()
	}
	return t
}

// Join is Enter for a change that the primary makes by itself. It also succeeds while the last writers of a term
// finish, since they may need room.
func (e *Executor) Join() (entered bool) {
	for writers := e.core.writers.Load(); writers > 0; writers = e.core.writers.Load() {
		joined := e.core.writers.CompareAndSwap(writers, writers+1)
		if joined {
			return true
		}
	}
	return e.Enter() != nil
}

// Writing reports whether this member acts, or still has writers.
func (e *Executor) Writing() bool { return e.core.Acts() || e.core.writers.Load() > 0 }

// Leave follows an Enter that has returned a term.
func (e *Executor) Leave() {
	last := e.core.writers.Add(-1) == 0
	if last && e.core.term.Load() == nil {
		e.core.wake()
	}
}

// maxNoPrimaryWait bounds the wait of a command for a primary. It outlasts the default of TakeoverAfter.
const maxNoPrimaryWait = 40 * time.Second

var errNoPrimary = fmt.Errorf("%w: no host has become the primary within %v", cache.ErrLoading, maxNoPrimaryWait)

func (l *Lead) beginTerm() {
	t := &Term{lead: l, epochNumber: l.core.state.EpochNumber, epoch: l.core.View().Epoch(), dataDiscards: l.core.dataDiscards.Load()}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	l.core.state.Acting, l.drained = true, false
	l.core.term.Store(t)
}

func (l *Lead) endTerm() {
	t := l.core.term.Swap(nil)
	if t == nil {
		return
	}
	l.core.state.Acting = false
	t.cancel()
	l.core.queue.push(executorJob{endOfTerm: true})
}

type enteredKey struct{}

// WithEntered returns the context of a caller that holds the gate and has entered a term whenever it
// writes to an ordered region, and that commits its writes itself.
func WithEntered(ctx context.Context) context.Context {
	return context.WithValue(ctx, enteredKey{}, true)
}

// Entered reports whether a context comes from WithEntered.
func Entered(ctx context.Context) bool { return ctx.Value(enteredKey{}) != nil }

type relayKey struct{}

// WithRelay returns the context of a caller that waits for this member's copy only until Order.Relays.
func WithRelay(ctx context.Context) context.Context { return context.WithValue(ctx, relayKey{}, true) }

// MayRelay reports whether a context comes from WithRelay.
func MayRelay(ctx context.Context) bool { return ctx.Value(relayKey{}) != nil }

// A pendingCommit is a reply that waits until every member that answers reads has the log up to a position.
// A command that has changed nothing waits too, since what it has read may not be committed yet.
type pendingCommit struct {
	number       uint64
	position     uint64
	origin       *member // which is not waited for, as it applies the log before it replies; may be nil
	link         Link    // on which done holds a reply back; may be nil
	term         *Term
	since        time.Time
	noTimeout    bool // it waits for longer than maxNoPrimaryWait
	afterDiscard bool // the copy had been given up before, so position is not one of the term's log
	done         func(error)
}

// abort ends a commit of an Order that is closed.
func (c pendingCommit) abort() {
	c.done(errClosedInDoubt)
	if c.link != nil {
		c.link.Wake()
	}
}

// ErrDeposed ends a commit whose writes the next primary may lack. Span.Fate then tells which.
var ErrDeposed = fmt.Errorf("%w: another host has become the primary meanwhile", cache.ErrInDoubt)

var (
	errNoCopies      = fmt.Errorf("%w: the other hosts have not confirmed it within %v", cache.ErrInDoubt, maxNoPrimaryWait)
	errClosedInDoubt = fmt.Errorf("%w: %w", cache.ErrInDoubt, cache.ErrClosed)
)

// Alone reports whether the writes of a term may be answered at once, as they go to no other member and no file.
func (t *Term) Alone() bool {
	return t.lead.reads.alone.Load() && !t.dataDiscarded()
}

// Err returns an error if another member is known to have acted as the primary since the term began.
func (t *Term) Err() error {
	if t.dataDiscarded() {
		return ErrDeposed
	}
	return nil
}

func (t *Term) dataDiscarded() bool { return t.dataDiscards != t.lead.core.dataDiscards.Load() }

// Commit calls done when all that has been written so far may be answered, or with cache.ErrInDoubt.
// Any goroutine may call done, which must not block. The changes leave with the next Flush.
func (t *Term) Commit(done func(error)) { t.commit(false, done) }

// CommitWithoutTimeout is Commit without a limit of time. A Redis client that is disconnected has lost what it has
// popped, whereas one that waits learns the outcome when the network is whole again.
func (t *Term) CommitWithoutTimeout(done func(error)) { t.commit(true, done) }

func (t *Term) commit(noTimeout bool, done func(error)) {
	var then callbacks
	t.lead.core.mu.Lock()
	defer t.lead.core.unlock(&then)
	t.lead.addCommit(pendingCommit{position: t.lead.core.logEnd(), term: t, noTimeout: noTimeout, done: done}, &then)
	t.lead.advanceLocked(&then)
}

// Await is Commit for a caller that can wait.
func (t *Term) Await(ctx context.Context) error { return t.await(ctx, false) }

// AwaitWithoutTimeout is CommitWithoutTimeout for such a caller.
func (t *Term) AwaitWithoutTimeout(ctx context.Context) error { return t.await(ctx, true) }

func (t *Term) await(ctx context.Context, noTimeout bool) error {
	if t.Alone() {
		return nil
	}
	result := make(chan error, 1)
	t.commit(noTimeout, func(err error) { result <- err })
	t.lead.flushLog()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: stored here and on its way: %w", cache.ErrNotReplicated, context.Cause(ctx))
	}
}

func (l *Lead) addCommit(c pendingCommit, then *callbacks) {
	if l.core.closed {
		then.add(c.abort)
		return
	}
	c.number, c.since = l.lastCommit.Add(1), time.Now()
	c.afterDiscard = c.term.dataDiscarded()
	l.commits = append(l.commits, c)
}

// A ackProgress is how far the members that are waited for have acknowledged.
type ackProgress struct {
	slowest       *member
	least, second uint64
}

func (l *Lead) ackProgress() ackProgress {
	q := ackProgress{least: math.MaxUint64, second: math.MaxUint64}
	for _, f := range l.replicas {
		if f.awaited() {
			q.add(f.member, f.acked)
		}
	}
	q.add(nil, l.grants.directory.Barrier())
	return q
}

func (q *ackProgress) add(m *member, acked uint64) {
	if acked < q.least {
		q.slowest, q.least, q.second = m, acked, q.least
	} else {
		q.second = min(q.second, acked)
	}
}

// without returns how far all but one member have acknowledged. That may be nil.
func (q *ackProgress) without(m *member) uint64 {
	if m != nil && m == q.slowest {
		return q.second
	}
	return q.least
}

// maxUnbatched is the number of waiting commits beyond which the write loops send. More is then about to follow, which
// they join into fewer packets.
const maxUnbatched = 4

// linkSet is a small set.
type linkSet []Link

func (ls linkSet) with(l Link) linkSet {
	if l == nil || slices.Contains(ls, l) {
		return ls
	}
	return append(ls, l)
}

// advanceLocked completes the commits and reads that are ready. Those of a deposed primary succeed if the
// next one has their changes.
func (l *Lead) advanceLocked(then *callbacks) {
	q, leads, durable := l.ackProgress(), l.core.leading.Load(), l.durable()
	shown := min(l.syncs.flushed, durable.index)
	l.core.log.Pin(q.least)
	if leads {
		l.core.log.Commit(min(q.least, shown))
	}
	due := make(linkSet, 0, 8)
	l.commits = slices.DeleteFunc(l.commits, func(c pendingCommit) bool {
		var err error
		switch inLog := !c.term.dataDiscarded(); {
		case inLog && leads && c.number <= durable.commit && c.position <= min(q.without(c.origin), durable.index):
		case inLog && !leads && c.position <= l.core.log.Committed():
		case c.term.settled():
			err = c.settledResult()
		case l.core.reconciled.Sub(c.since) > maxNoPrimaryWait && (!c.noTimeout || l.core.isRemoved()):
			err = errNoCopies
		default:
			return false
		}
		done := c.done
		then.add(func() { done(err) })
		due = due.with(c.link)
		return true
	})
	l.reads.advance(then)
	for _, f := range l.replicas {
		if f.feed != nil && (f.announced < l.syncs.flushed || f.notified < min(q.without(f.member), shown)) {
			f.announced = l.syncs.flushed
			due = due.with(f.member.link)
		}
	}
	for _, link := range due {
		if len(l.commits) > maxUnbatched {
			then.add(link.Wake)
		} else {
			then.add(link.Flush)
		}
	}
	if leads && !l.core.Acts() && len(l.commits) == 0 && q.least >= l.core.log.Index() && !l.drained {
		l.drained = true
		l.core.wake()
	}
}

// durable returns how far the primary may commit as far as disks are concerned.
func (l *Lead) durable() filePlace {
	if l.syncs.syncsAsSoleCopy() {
		return l.syncs.done
	}
	if !l.core.state.Syncs {
		return filePlace{math.MaxUint64, l.syncs.writtenCommit}
	}
	place := l.syncs.done
	if !l.syncs.lagging {
		return place
	}
	for _, f := range l.replicas {
		if f.awaited() && f.member != nil && f.member.state.Syncs && f.acked >= place.index {
			place = filePlace{f.acked, l.syncs.writtenCommit}
		}
	}
	return place
}
