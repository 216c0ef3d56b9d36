// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// This file implements blocking reads such as BLPOP and XREAD. As in Redis, a session that writes
// to a key serves the reads blocked on that key, oldest first, before it runs its own next command.
// After a write by a peer, one of the blocked clients or Keyspace.Run serves them; see
// block_serve.go.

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
	// Condition describes what a stream read is waiting for. Of the reads that are blocked on a key
	// with the same Condition, either all have an answer or none has, so only the first is tried.
	Condition string
	// Timed is true if Ready searches for idle entries, and may thus return a future time.
	Timed bool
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

	hungUp func() bool // Session.HungUp of the blocked client, or Abandoned of its forwarded request

	regions Regions // the regions that the read uses
	pins    []Pin   // pins on keys and Destination, in regions with a backing tier

	// Another goroutine serves the read, so the Waiter has its own session and reply buffer. They
	// are used under the exclusive command lock, and by the blocked client after served is closed.
	session *Session
	reply   wire.Writer
	err     error
	served  chan struct{}
	deliver func(reply []byte, err error) // if set, called instead of closing served; see Delegate

	// These fields change under waiterRegistry.mu.
	arrival uint64             // the read's number in the order in which all reads have blocked
	places  []*waiterPlace     // one for each distinct key
	origin  replication.Origin // where a consuming read has come from; see block_handover.go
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
	waiter := &Waiter{Read: r, hungUp: s.HungUp}
	// Copy the keys, and make sure that writes by peers and other APIs wake the read.
	keys := make([]Key, 0, len(r.Keys))
	for _, key := range r.Keys {
		k := s.Key(key).Clone()
		if err := s.space.followWrites(k.Region); err != nil {
			return false, err
		}
		if r.Ready != nil {
			s.space.followRemovals(k.Region)
		}
		keys = append(keys, k)
		waiter.regions = waiter.regions.With(k.Region)
	}
	// The read will be served under the command lock, where it must not wait for a backing tier.
	// Pin its keys, so that their state stays known even if they are evicted.
	if r.Destination != nil {
		waiter.regions = waiter.regions.With(s.Key(r.Destination).Region)
		waiter.pinForWait(s.now, s.Key(r.Destination))
	}
	waiter.pinForWait(s.now, keys...)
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
	s.space.waiters.add(waiter, keys)
	// The first retry sets the alarm of a read that becomes due without a write, so it must not wait
	// for a write either.
	if r.Timed {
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
		r.memory.Table.Watchers().OnWrite(func(name string) {
			if name == store.AnyKey {
				k.waiters.markAllReady()
			}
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
		r.memory.Table.Watchers().OnRemoval(func(name string, many bool) {
			k.waiters.noteRemoval(Key{r, name}, many)
			k.waiters.wakeIfDue()
		})
	})
}

// Delegate arranges for deliver to be called when the read is served. It is used instead of Wait
// for reads that another host has forwarded as request r. deliver runs under the exclusive command lock and in the
// given term. Calling withdraw under the command lock before then cancels the read.
func (w *Waiter) Delegate(r *replication.Request, term *replication.Term, deliver func(reply []byte, err error)) (withdraw func()) {
	w.Term, w.deliver, w.hungUp = term, deliver, r.Abandoned
	if w.consumes() {
		w.session.space.waiters.setOrigin(w, r.Origin())
	}
	// Let the goroutine that serves the read build even a large reply. The client is on another
	// host, so it cannot repeat the read to build the reply itself.
	w.reply.Room = nil
	w.session.writes.written = nil // Drop the slice, which is shared with a session that is still in use.
	return w.Cancel
}

// Cancel withdraws a read that no goroutine is waiting on. The caller holds the command lock.
func (w *Waiter) Cancel() { w.session.space.waiters.remove(w) }

// TakeWaits returns the functions that wait for the acknowledgement of a served read's writes.
// delay waits only for backing tiers and cannot fail; await covers all other cases. Either may be
// nil.
func (w *Waiter) TakeWaits() (delay func(), await func() error) {
	DeferAcks(w.session)
	return TakeDeferred(w.session), TakeAcks(w.session)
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
		s.WritePermit.uncommitted, s.WritePermit.ranOther = w.Term, true
		s.WritePermit.confirmReplicas = s.WritePermit.NeedsReplicas()
	}
	return w.reply.B, w.err
}

// Missed reports whether the read ended because a key was not in memory, and must be sent to the
// primary again.
func (w *Waiter) Missed() bool { return w.err == ErrMissed }

var errClientGone = errors.New("the blocked client has disconnected")

// ClientGone reports whether the read has ended without taking an item, because its client has
// disconnected.
func (w *Waiter) ClientGone() bool { return w.err == errClientGone }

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
