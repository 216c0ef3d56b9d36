// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// This file implements blocking reads such as BLPOP and XREAD. As in Redis, a session that writes
// to a key serves the reads blocked on that key, oldest first, before it runs its own next command.
// After a write by a peer, one of the blocked clients or Keyspace.Run serves them.

// A Read describes a command that answers from the first of its keys that has data. Keys points
// into the request, which stays in its buffer while the client is blocked.
type Read struct {
	Keys        [][]byte
	Destination []byte // the key that the item is moved to, or nil
	Kind        collection.Kind
	End         collection.End // the end that a pop takes from
	Blocks      bool           // wait if none of the keys has data
	Timeout     time.Duration  // 0 means no timeout
	// FromEnd is set if the read starts at the end of a stream ($). The command replaces that
	// marker with a concrete ID in its request.
	FromEnd bool
	// Try attempts the read on one key. It writes to w only if it reports answered.
	Try func(ks *Session, w *wire.Writer, key []byte) (answered bool, err error)
	// Ready is set only for consumer group reads, which consume entries without removing the
	// stream. It returns the time from which Try would answer, as DueAt does. A group read is also
	// tried, and fails, when its key is removed or replaced.
	Ready func(stream *collection.Collection) (at int64)
	// ReadyName is set if Ready searches for idle entries, and may thus return a future time. Reads
	// with the same name share one search, so that a write does not pay for each of many workers.
	ReadyName string
}

// The results of Read.DueAt that do not depend on the time.
const (
	DueNow     = 0
	DueOnWrite = math.MaxInt64 // only a write can make the read due
)

// consumes reports whether the read also modifies the key, as pops and consumer group reads do.
func (r *Read) consumes() bool { return r.Kind != collection.Stream || r.Ready != nil }

// Due reports whether the read should be tried whatever the time is; see DueAt.
func (r *Read) Due(e *cache.Element, found bool) bool { return r.DueAt(e, found) == DueNow }

// DueAt returns from when the read should be tried, in ms on the region's clock, given the current
// element of one of its keys. found is false if the key does not exist.
func (r *Read) DueAt(e *cache.Element, found bool) int64 {
	ofKind := found && collection.KindOf(&e.Value) == r.Kind
	if r.Ready == nil && !ofKind {
		return DueOnWrite // As in Redis, the read keeps waiting while the key has another type.
	}
	if r.Ready == nil || !ofKind {
		return DueNow
	}
	stream, err := collection.Of(e.Value, e.Stamp)
	if err != nil {
		return DueNow
	}
	return r.Ready(stream)
}

// A Waiter is a blocked Read.
type Waiter struct {
	Read
	// Term is the primary's term during which a pop or consumer group read blocked. The read writes
	// to its key, so it may be served only while that term lasts. Term is nil if the read is not
	// tied to a term.
	Term *replication.Term
	// Span is the part of the log that holds the read's changes, once it has been served.
	Span replication.Span

	keys    []Key   // Read.Keys, each resolved to its region and stored name
	regions Regions // the regions that the read uses
	pins    []Pin   // pins on keys and Destination, in regions with a backing tier

	// Another goroutine serves the read, so the Waiter has its own session and reply buffer. They
	// are used under the exclusive command lock, and by the blocked client after served is closed.
	session *Session
	reply   wire.Writer
	err     error
	served  chan struct{}
	deliver func(reply []byte, err error) // if set, called instead of closing served; see Delegate
	// request is the forwarded request of a pop that would lose its item if the client's host were
	// dead. waiterRegistry.mu guards it.
	request *replication.Request
}

// noReplyMemory is a wire.Room that refuses every reservation. One stream entry may wake thousands
// of clients at once, so the writer does not build their large replies; each blocked client builds
// its own.
type noReplyMemory struct{}

func (noReplyMemory) Reserve(int) bool { return false }

// Block registers a read that found no data. After the command returns, the owner of the session
// gets the Waiter from TakeWaiter and waits on it. w is the command's reply writer.
//
// Block returns false if the command must reply with null instead, because the read is non-blocking
// or is part of a transaction or script.
func (s *Session) Block(r Read, w *wire.Writer) (blocked bool, err error) {
	if !r.Blocks || s.atomic {
		return false, nil
	}
	if s.readErr != nil {
		return false, s.readErr
	}
	waiter := &Waiter{Read: r}
	// In an exact region, this code runs on the Raft leader, which does not block. The host that
	// forwarded the command waits and retries it.
	if s.tx != nil {
		s.waiter = waiter
		return true, nil
	}
	// Copy the keys, and make sure that writes by peers and other APIs wake the read.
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
	// The read will be served under the command lock, where it must not wait for a backing tier.
	// Pin its keys, so that their state stays known even if they are evicted.
	if r.Destination != nil {
		waiter.regions = waiter.regions.With(s.Key(r.Destination).Region)
		waiter.pinForWait(s.now, s.Key(r.Destination))
	}
	waiter.pinForWait(s.now, waiter.keys...)
	EndBatch(s)
	// Give the waiter its own session, which inherits the client's identity and, for a consuming
	// read, the current term.
	waiter.session = &Session{space: s.space, ctx: s.ctx, client: s.client, caller: s.caller, selected: s.selected, AllowOOM: true}
	waiter.session.Origin, waiter.session.RetriesMisses = s.Origin, true
	waiter.session.writes.written = s.writes.written
	if r.consumes() && waiter.regions.AnyOrdered() {
		waiter.Term = s.WritePermit.held
		waiter.session.WritePermit = WritePermit{replicator: s.WritePermit.replicator, held: waiter.Term}
	}
	waiter.reply = wire.Writer{RESP3: w.RESP3, Limit: w.Limit, Ceiling: w.Ceiling, Room: noReplyMemory{}}
	// The goroutine that serves the read must not use the blocked client's session.
	if w.Admit != nil {
		waiter.reply.Admit = waiter.session.Reserve
	}
	waiter.served = make(chan struct{})
	s.waiter = waiter
	s.space.waiters.add(waiter)
	// The first retry sets the alarm of a read that becomes due without a write, so it must not wait
	// for a write either.
	if r.ReadyName != "" {
		s.space.waiters.wakeIfDue()
	}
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

// followWrites makes sure that blocked reads are woken when peers or other APIs write to r.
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

// followRemovals makes sure that blocked reads are woken when keys of r are removed. If r.memory is
// nil there is nothing to do, because followWrites has then subscribed to all of the region's
// events.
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

// ServeWaiters serves the blocked reads whose keys have been written, if there are any.
func (s *Session) ServeWaiters() {
	if !s.space.waiters.due.Load() {
		return
	}
	if err := s.LockUnlessBusy(); err != nil {
		// Leave the work to another goroutine, so that a BUSY reply does not wait for the script.
		s.space.waiters.wakeIfDue()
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

// serveQueueLocked tries to serve the reads blocked on key, in order of arrival. The caller holds
// the command lock exclusively.
func (k *Keyspace) serveQueueLocked(now int64, key Key, queue []*Waiter) {
	absent := false
	var notDue []string // the ReadyName of reads that are not due
	for _, w := range queue {
		if slices.Contains(notDue, w.ReadyName) {
			continue
		}
		// Once the key is gone, only consumer group reads still need an answer.
		if absent && w.Ready == nil {
			continue
		}
		exported := k.export.Load() != nil && !w.regions.Ordered()
		// Postpone the read if its region is not loaded, or is reserved for a request that is
		// running on the primary (see Export). This host's copy may then hold an item that was
		// already popped elsewhere.
		if exported || !w.regions.Loaded() {
			k.waiters.postponed.Store(true)
			continue
		}
		// The read blocked in an earlier term, and is being sent to the next primary.
		if w.Term != nil && w.Term != k.config.Replicator.Executor.Term() {
			continue
		}
		w.session.now = now
		v := w.session.Lookup(key)
		dueAt := w.DueAt(&v.element, v.found)
		due := dueAt <= now
		if due && w.Destination != nil {
			RequireFetched(w.session, w.Destination)
		}
		// A key is neither in memory nor pinned, so the read must be sent again. That happens if
		// the read blocked before the backing tier was turned on, or on a replica, which cannot pin
		// keys.
		if w.session.Missed() {
			w.err = ErrMissed
			k.waiters.remove(w)
			w.finish()
			continue
		}
		absent = !v.found
		if !due {
			if dueAt != DueOnWrite {
				k.waiters.setAlarm(key, now, dueAt)
			}
			if w.ReadyName != "" {
				notDue = append(notDue, w.ReadyName)
			}
			continue
		}
		notDue = notDue[:0] // The read may change the stream.
		// A read that consumes nothing can be repeated, so its reply may be refused for its size.
		w.reply.BeginReply(!w.consumes())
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

// Delegate arranges for deliver to be called when the read is served. It is used instead of Wait
// for reads that another host has forwarded as request r. deliver runs under the exclusive command lock and in the
// given term. Calling withdraw under the command lock before then cancels the read.
func (w *Waiter) Delegate(r *replication.Request, term *replication.Term, deliver func(reply []byte, err error)) (withdraw func()) {
	w.Term, w.deliver = term, deliver
	// A stream entry or a moved item stays in the database, where the queue library can find it again.
	if w.Kind != collection.Stream && w.Destination == nil && !r.Local() {
		w.session.space.waiters.setRemote(w, r)
	}
	// Let the goroutine that serves the read build even a large reply. The client is on another
	// host, so it cannot repeat the read to build the reply itself.
	w.reply.Room = nil
	w.session.writes.written = nil // Drop the slice, which is shared with a session that is still in use.
	return w.Cancel
}

// HasRemotePops reports whether a pop of another host's client is blocked on any key.
func (s *Session) HasRemotePops() bool { return s.space.waiters.remote.Load() > 0 }

// RemotePops returns the requests of other hosts whose pops are blocked on a key.
func (s *Session) RemotePops(k Key) []*replication.Request { return s.space.waiters.remoteRequests(k) }

// Cancel withdraws a read that no goroutine is waiting on. The caller holds the command lock.
func (w *Waiter) Cancel() { w.session.space.waiters.remove(w) }

// TakeWaits returns the functions that wait for the acknowledgement of a served read's writes.
// delay waits only for backing tiers and cannot fail; await covers all other cases. Either may be
// nil.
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

// Wait blocks until the read has been served, or withdraws the read when ctx is done. It does not
// use the blocked client's session, which must have called MayWait.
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
	// Reads are served under the exclusive lock, so this read cannot be served during the check.
	k.commandLock.RLock()
	defer k.commandLock.RUnlock()
	select {
	case <-w.served:
		return true
	default:
		k.waiters.remove(w)
		return false
	}
}

// Resume returns the reply of a served read, and makes the client's session responsible for
// awaiting the commit and acknowledgements of the read's writes. If the error is
// wire.ErrNoBufferMemory, the caller must reserve Waiter.Wanted bytes and call Waiter.Repeat.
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

// Missed reports whether the read ended because a key was not in memory, and must be sent to the
// primary again.
func (w *Waiter) Missed() bool { return w.err == ErrMissed }

// Wanted returns the size of the reply for which there was not enough memory.
func (w *Waiter) Wanted() int { return w.reply.Wanted }

// Repeat runs a stream read again, in the client's own session. The entries may have been removed
// meanwhile.
func (w *Waiter) Repeat(s *Session, out *wire.Writer) (answered bool, err error) {
	s.Lock()
	defer s.Unlock()
	answered, err = w.Try(s, out, w.Keys[0])
	return answered, cmp.Or(TakeReadError(s), err)
}

// RetryPostponed retries the blocked reads that were skipped because their region was unavailable:
// it was not loaded, or was reserved for a request running on the primary (see Export).
func (k *Keyspace) RetryPostponed() {
	postponed := k.waiters.postponed.Swap(false)
	// A full sync stores keys without waking the reads blocked on them, so also retry whenever a
	// full sync has made progress.
	if o := k.config.Replicator; o != nil {
		transferred := o.Transferred()
		syncProgressed := k.waiters.transferred.Swap(transferred) != transferred
		postponed = postponed || syncProgressed
	}
	if postponed {
		k.waiters.markAllReady()
		k.waiters.wakeIfDue()
	}
}
