// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"slices"

	"lateral/internal/db/replication"
)

// ServeWaiters serves the blocked reads whose keys have been written, if there are any.
func (s *Session) ServeWaiters() { ServeWaitersAfter(s, replication.Origin{}) }

// ServeWaitersAfter serves the blocked reads whose keys a request from the given origin has written.
// The request shows that its host is alive, so the reads of that host need no roll call.
func ServeWaitersAfter(s *Session, origin replication.Origin) {
	if !s.space.waiters.due.Load() {
		return
	}
	if err := s.LockUnlessBusy(); err != nil {
		// Leave the work to another goroutine, so that a BUSY reply does not wait for the script.
		s.space.waiters.wakeIfDue()
		return
	}
	defer s.Unlock()
	s.space.serveWaitersLocked(s.now, signsOfLife{origin: origin})
}

// serveWaiters takes the command lock, and serves the blocked reads whose keys have been written.
func (k *Keyspace) serveWaiters() {
	k.lock()
	defer k.unlock()
	k.serveWaitersInGroup(signsOfLife{})
}

// serveWaitersInGroup reads the clock, and serves the blocked reads whose keys have been written.
// The caller holds the command lock exclusively.
func (k *Keyspace) serveWaitersInGroup(alive signsOfLife) {
	base := k.Database(0).Base
	now := base.Freeze()
	defer base.Thaw()
	k.serveWaitersLocked(now, alive)
}

// serveWaitersLocked tries the reads of each ready key in order of arrival. It skips the rest of a
// line as soon as one of the line's reads has to keep waiting. The caller holds the command lock
// exclusively, so no other goroutine withdraws a read.
func (k *Keyspace) serveWaitersLocked(now int64, alive signsOfLife) {
	newestFirst := func(a, b *waiterPlace) int { return cmp.Compare(b.waiter.arrival, a.waiter.arrival) }
	var room [4]*waiterPlace
	for {
		// heads holds the next read of each line that is still being tried. The oldest read is last.
		q, heads := k.waiters.takeReady(room[:0])
		if q == nil {
			return
		}
		slices.SortFunc(heads, newestFirst)
		for len(heads) > 0 {
			oldest := heads[len(heads)-1]
			heads = heads[:len(heads)-1]
			next := k.waiters.behind(oldest)
			lineWaits := k.tryWaiter(now, oldest, alive)
			if !lineWaits && next != nil {
				at, _ := slices.BinarySearchFunc(heads, next, newestFirst)
				heads = slices.Insert(heads, at, next)
			}
		}
	}
}

// tryWaiter serves the read at a place if the read has an answer. lineWaits is true if the reads
// behind it in the same line need not be tried.
func (k *Keyspace) tryWaiter(now int64, place *waiterPlace, alive signsOfLife) (lineWaits bool) {
	w, q := place.waiter, place.line.queue
	// The read blocked in an earlier term, and is being sent to the next primary. The reads of a
	// line share their term if they consume.
	if w.Term != nil && w.Term != k.config.Replicator.Executor.Term() {
		return w.consumes()
	}
	// Postpone the read if its region is not loaded, or is reserved for a request that is running
	// on the primary (see Export). This host's copy may then hold an item that was already popped
	// elsewhere.
	exported := k.export.Load() != nil && !w.regions.Ordered()
	if exported || !w.regions.Loaded() {
		k.waiters.postponed.Store(true)
		return false
	}
	w.session.now = now
	v := w.session.Lookup(q.key)
	dueAt := w.DueAt(&v.element, v.found)
	due := dueAt <= now
	if due && w.Destination != nil {
		RequireFetched(w.session, w.Destination)
	}
	switch {
	// A key is neither in memory nor pinned, so the read must be sent again. That happens if the
	// read blocked before the backing tier was turned on, or on a replica, which cannot pin keys.
	case w.session.Missed():
		w.finish(ErrMissed)
		return false
	case !due:
		if dueAt != DueOnWrite {
			k.waiters.setAlarm(q, now, dueAt)
		}
		return true
	// A consumer group read is also due if its key is gone, but then it takes nothing.
	case v.found && !alive.cover(place):
		k.callRoll(q, &v.element)
		return true
	// The goroutine that watches the client's connection may not have seen its end yet.
	case w.consumes() && w.hungUp != nil && w.hungUp():
		w.finish(errClientGone)
		return false
	}
	// A read that consumes nothing can be repeated, so its reply may be refused for its size.
	w.reply.BeginReply(!w.consumes())
	w.session.WritePermit.BeginSpan()
	answered, err := w.Try(w.session, &w.reply, place.key)
	w.Span = w.session.WritePermit.EndSpan()
	err = cmp.Or(err, w.reply.EndReply())
	if !answered && err == nil {
		return true
	}
	w.finish(err)
	return false
}

// finish removes a read that has its reply or has failed with err, and wakes its client.
func (w *Waiter) finish(err error) {
	w.err = err
	w.session.space.waiters.remove(w)
	if w.deliver != nil {
		w.deliver(w.reply.B, w.err)
		return
	}
	close(w.served)
}
