// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// A session that writes to a key carries out the reads that wait for it, the oldest first, before
// its own next command, as in Redis. After a write by a peer one of the blocked clients does.

// A Read is a command that answers from the first of its keys that has something. Its keys are
// views of the request, which stays in its buffer while the client is blocked.
type Read struct {
	Keys        [][]byte
	Destination []byte // the key to which it moves the item, or nil
	Kind        collection.Kind
	End         collection.End // from which a pop takes
	Blocks      bool           // it waits if no key has anything
	Timeout     time.Duration  // 0: for ever
	// FromEnd says that it names the end of a stream, which the command replaces by an ID in its request.
	FromEnd bool
	// Try carries out the read on one key. It writes nothing unless it has answered.
	Try func(ks *Session, w *wire.Writer, key []byte) (answered bool, err error)
	// Ready is set for a read of a consumer group, which takes entries from a stream that stays. It reports
	// whether Try would answer. Such a read is also tried, and fails, when a key is removed or replaced.
	Ready func(stream *collection.Collection) bool
}

// consumes reports whether the read is a write too.
func (r *Read) consumes() bool { return r.Kind != collection.Stream || r.Ready != nil }

// Due reports whether the read is to be tried on an element, or on the absence of one.
func (r *Read) Due(e *cache.Element, found bool) bool {
	ofKind := found && collection.KindOf(&e.Value) == r.Kind
	if r.Ready == nil {
		return ofKind // as in Redis, it goes on waiting while the key has another type
	}
	if !ofKind {
		return true
	}
	stream, err := collection.Of(e.Value, e.Stamp)
	return err != nil || r.Ready(stream)
}

// A Waiter is a blocked Read.
type Waiter struct {
	Read
	// Term is that in which a pop of an ordered region has blocked, and in which alone it is served; else nil.
	Term *replication.Term
	// Span has the changes of such a pop, once it has been served.
	Span replication.Span

	keys    []Key   // Read.Keys, resolved
	regions Regions // that it reads or writes
	pins    []Pin   // of those keys and the destination, beside a backing tier

	// Another goroutine carries out the read, so it has a session and a reply of its own. They are used
	// under the exclusive gate, and by the blocked client after served is closed.
	session *Session
	reply   wire.Writer
	err     error
	served  chan struct{}
	deliver func(reply []byte, err error) // in place of served; see Delegate
}

// noReplyMemory leaves a large reply to the blocked client itself: one entry of a stream may serve thousands at once.
type noReplyMemory struct{}

func (noReplyMemory) Reserve(int) bool { return false }

// Block registers a read that has found nothing. The owner of the session waits for it when the
// command has returned: see TakeWaiter. Block returns false if the command has to answer with null:
// the read does not block, or is part of a transaction or a script. w is the command's writer.
func (s *Session) Block(r Read, w *wire.Writer) (blocked bool, err error) {
	if !r.Blocks || s.atomic {
		return false, nil
	}
	if s.readErr != nil {
		return false, s.readErr
	}
	waiter := &Waiter{Read: r}
	if s.tx != nil { // the member that forwarded the command waits, and repeats it
		s.waiter = waiter
		return true, nil
	}
	for _, key := range r.Keys {
		k := s.Key(key).Clone()
		if err := s.space.followWrites(k.Region); err != nil {
			return false, err
		}
		if r.Ready != nil {
			s.space.followRemovals(k.Region)
		}
		waiter.keys = append(waiter.keys, k)
		waiter.regions = waiter.regions.With(k.Region)
	}
	if r.Destination != nil {
		waiter.regions = waiter.regions.With(s.Key(r.Destination).Region)
		waiter.pinForWait(s.now, s.Key(r.Destination))
	}
	waiter.pinForWait(s.now, waiter.keys...)
	EndBatch(s)
	waiter.session = &Session{space: s.space, ctx: s.ctx, client: s.client, caller: s.caller, selected: s.selected, AllowOOM: true}
	waiter.session.Origin, waiter.session.Repeated = s.Origin, true
	waiter.session.writes.written = s.writes.written
	if r.consumes() && waiter.regions.AnyOrdered() {
		waiter.Term = s.WritePermit.held
		waiter.session.WritePermit = WritePermit{replicator: s.WritePermit.replicator, held: waiter.Term}
	}
	waiter.reply = wire.Writer{RESP3: w.RESP3, Limit: w.Limit, Ceiling: w.Ceiling, Room: noReplyMemory{}}
	if w.Admit != nil { // the blocked session must not be used by the one that serves it
		waiter.reply.Admit = waiter.session.Reserve
	}
	waiter.served = make(chan struct{})
	s.waiter = waiter
	s.space.waiters.add(waiter)
	return true, nil
}

// TakeWaiter returns the read that the last command has registered, or nil.
func (s *Session) TakeWaiter() *Waiter {
	w := s.waiter
	if w != nil {
		s.waiter = nil
	}
	return w
}

// followWrites lets blocked reads learn of the writes of peers and other APIs to a region.
func (k *Keyspace) followWrites(r *Region) error {
	if r.memory == nil {
		return k.watchForBlockedReads()
	}
	r.followed.Do(func() {
		r.memory.Region.Watchers().OnWrite(func(name string) {
			k.waiters.noteWrite(Key{r, name})
			k.waiters.wakeIfDue()
		})
	})
	return nil
}

// followRemovals is followWrites for removals. A region that is followed by its events needs no more.
func (k *Keyspace) followRemovals(r *Region) {
	if r.memory == nil {
		return
	}
	r.removalsFollowed.Do(func() {
		r.memory.Region.Watchers().OnRemoval(func(name string, many bool) {
			k.waiters.noteRemoval(Key{r, name}, many)
			k.waiters.wakeIfDue()
		})
	})
}

// ServeWaiters carries out the blocked reads of keys that were written, if there are any.
func (s *Session) ServeWaiters() {
	if !s.space.waiters.due.Load() {
		return
	}
	if err := s.LockUnlessBusy(); err != nil {
		s.space.waiters.wakeIfDue() // a BUSY reply must not wait for the script
		return
	}
	defer s.Unlock()
	s.space.serveWaitersLocked(s.now)
}

func (k *Keyspace) serveWaitersLocked(now int64) {
	for {
		key, queue, ok := k.waiters.next()
		if !ok {
			return
		}
		k.serveQueueLocked(now, key, queue)
	}
}

func (k *Keyspace) serveQueueLocked(now int64, key Key, queue []*Waiter) {
	absent := false
	for _, w := range queue {
		if absent && w.Ready == nil {
			continue
		}
		exported := k.export.Load() != nil && !w.regions.Ordered()
		if exported || !w.regions.Loaded() { // the item may have been taken elsewhere
			k.waiters.postponed.Store(true)
			continue
		}
		if w.Term != nil && w.Term != k.config.Replicator.Executor.Term() { // it is on its way to the next primary
			continue
		}
		w.session.now = now
		v := w.session.Lookup(key)
		due := w.Due(&v.element, v.found)
		if due && w.Destination != nil {
			Require(w.session, w.Destination)
		}
		if w.session.Missed() { // it has blocked before the tier came, or on a follower
			w.err = ErrMissed
			k.waiters.remove(w)
			w.finish()
			continue
		}
		absent = !v.found
		if !due {
			continue
		}
		w.reply.BeginReply(!w.consumes()) // then it can be repeated
		w.session.WritePermit.BeginSpan()
		answered, err := w.Try(w.session, &w.reply, w.Keys[slices.Index(w.keys, key)])
		w.Span = w.session.WritePermit.EndSpan()
		if refusal := w.reply.EndReply(); err == nil {
			err = refusal
		}
		if answered || err != nil {
			w.err = err
			k.waiters.remove(w)
			w.finish()
		}
	}
}

func (w *Waiter) finish() {
	if w.deliver != nil {
		w.deliver(w.reply.B, w.err)
		return
	}
	close(w.served)
}

// Delegate takes the place of Wait for a read that another member has forwarded. deliver is called under the
// exclusive gate and in the present term, unless withdraw has been called under the gate before.
func (w *Waiter) Delegate(term *replication.Term, deliver func(reply []byte, err error)) (withdraw func()) {
	w.Term, w.deliver = term, deliver
	w.reply.Room = nil             // no client can repeat the read here
	w.session.writes.written = nil // the slice is that of a session which goes on
	return w.Cancel
}

// Cancel withdraws a read that nothing waits for. The caller holds the gate.
func (w *Waiter) Cancel() { w.session.space.waiters.remove(w) }

// TakeWaits returns the results of TakeDeferred and TakeAcks for a read that has been served.
func (w *Waiter) TakeWaits() (delay func(), await func() error) {
	DeferAcks(w.session)
	return TakeDeferred(w.session), TakeAcks(w.session)
}

func (k *Keyspace) serveWaiters() {
	k.lock()
	defer k.unlock()
	base := k.Database(0).Base
	now := base.Freeze()
	defer base.Thaw()
	k.serveWaitersLocked(now)
}

// Wait returns when the read has been served, or has been withdrawn because ctx ended. It does not
// use the blocked session, which must have called MayWait.
func (w *Waiter) Wait(ctx context.Context) (served bool) {
	k := w.session.space
	for {
		select {
		case <-w.served:
			return true
		case <-k.waiters.wake:
			k.serveWaiters()
		case <-ctx.Done():
			return w.withdraw()
		}
	}
}

func (w *Waiter) withdraw() (served bool) {
	k := w.session.space
	k.commandLock.RLock() // reads are served under the exclusive gate
	defer k.commandLock.RUnlock()
	select {
	case <-w.served:
		return true
	default:
		k.waiters.remove(w)
		return false
	}
}

// Resume takes over the writes of a read that was served, and returns its outcome. After
// wire.ErrNoRoom the owner of the session makes room for Wanted bytes, and calls Repeat.
func (s *Session) Resume(w *Waiter) (reply []byte, err error) {
	unsettled := s.writes.unsettled.With(w.session.writes.unsettled...)
	s.writes = w.session.writes
	s.writes.unsettled = unsettled
	if w.Term != nil {
		s.WritePermit.uncommitted = w.Term
		s.WritePermit.confirmReplicas = s.WritePermit.NeedsReplicas()
	}
	return w.reply.B, w.err
}

// Missed reports whether a read that was served has to be sent to the primary again.
func (w *Waiter) Missed() bool { return w.err == ErrMissed }

// Wanted is the size of the reply that lacked room.
func (w *Waiter) Wanted() int { return w.reply.Wanted }

// Repeat carries out a read of streams again. Its entries may have been removed meanwhile.
func (w *Waiter) Repeat(s *Session, out *wire.Writer) (answered bool, err error) {
	s.Lock()
	defer s.Unlock()
	answered, err = w.Try(s, out, w.Keys[0])
	return answered, cmp.Or(TakeReadError(s), err)
}

// RetryPostponed has the blocked reads tried again that were passed over while a region was not
// loaded.
func (k *Keyspace) RetryPostponed() {
	postponed := k.waiters.postponed.Swap(false)
	if o := k.config.Replicator; o != nil { // a refill reports no writes
		transferred := o.Transferred()
		refilled := k.waiters.transferred.Swap(transferred) != transferred
		postponed = postponed || refilled
	}
	if postponed {
		k.waiters.markAllReady()
		k.waiters.wakeIfDue()
	}
}
