// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An Attempt runs a request that may write on a replica, in the hope that the request changes
// nothing. Examples are a SET NX that finds its key, and a script that polls an empty queue.
//
// Such a request is a read, and is linearizable for the same reasons as any other read: the replica
// holds a lease, so it has every acknowledged write, and the request has seen only committed
// writes.
//
// An attempt is abandoned as soon as the request is about to write, or the primary might answer it
// differently. The owner of the session then discards the reply and forwards the request. An
// abandoned attempt has no effect, except that the keys that it has read count as recently used.
type Attempt struct{ s *Session }

// Attempt returns the session's methods for attempts.
func (s *Session) Attempt() Attempt { return Attempt{s} }

// attemptState is the state of a session's running Attempt.
type attemptState struct {
	active, abandoned bool
	hits, misses      int64 // the session's counters when the attempt began
}

// ErrAbandoned stops the command or script of an abandoned Attempt. No client sees this error.
var ErrAbandoned = errors.New("the request has to run on the primary")

// expiryMargin is the time in ms before a key's expiry from which only the primary may decide
// whether the key exists. A replica's clock may lag behind the primary's by the delay of their
// link, and a replica with a delay of a second is no longer in sync.
const expiryMargin = 1000

// Possible reports whether this host is a replica that can currently answer in the primary's place,
// for the selected database.
func (a Attempt) Possible() bool {
	s := a.s
	o, base := s.WritePermit.replicator, s.selected.db.Base
	switch {
	case !base.Ordered, !o.Follows(), o.IsLight():
		return false
	// This host was the primary earlier in the client's pipeline, and those writes may be undone.
	case s.WritePermit.uncommitted != nil:
		return false
	// A key that is missing from memory may exist in a tier, or only on one host. In the second
	// case, even the removal of a missing key has to reach all hosts.
	case s.MayFetch(), !base.HasAllKeysInEngine(), !o.CopiesAreEqual():
		return false
	// A write may be refused or delayed, whether or not it changes anything.
	case o.LacksReplicas(), base.needsAcks.Load(), base.strict, !base.memory.Writable():
		return false
	// A slow script is running on this host, and forwarding does not have to wait for it.
	case s.space.commandLock.Hold() != nil:
		return false
	}
	return s.KnownLoaded() || s.CheckLoaded() // A database counts as loaded only under a lease.
}

// Begin starts an attempt. Possible must have returned true, and the caller must call End.
func (a Attempt) Begin() {
	s := a.s
	s.attempt = attemptState{active: true, hits: s.Hits, misses: s.Misses}
	// A script keeps the replica from applying the log, so stop it as soon as it counts as slow.
	s.Preempt = 1
}

// Active reports whether an attempt is running.
func (a Attempt) Active() bool { return a.s.attempt.active }

// Abandon gives up the running attempt, and stops its script if it has one. It returns
// ErrAbandoned.
func (a Attempt) Abandon() error {
	s := a.s
	if s.script != nil && !s.attempt.abandoned {
		s.Transaction().Cancel(ErrAbandoned)
	}
	s.attempt.abandoned = true
	return ErrAbandoned
}

// End finishes the attempt, and reports whether its reply may be sent to the client.
func (a Attempt) End() (answered bool) {
	s, ended := a.s, a.s.attempt
	s.attempt, s.Preempt = attemptState{}, 0
	cancelled := s.Transaction().TakeCancellation() != nil
	// Check the lease again. If this host has lost it during a pause, a full sync may have emptied
	// the database.
	if ended.abandoned || cancelled || !s.WritePermit.replicator.Reads.HasLease() {
		s.Hits, s.Misses = ended.hits, ended.misses
		return false
	}
	if s.Hits != ended.hits || s.Misses != ended.misses {
		a.table().CountTentativeReads(uint64(s.Hits-ended.hits), uint64(s.Misses-ended.misses))
	}
	return true
}

func (a Attempt) table() *store.Table { return a.s.selected.db.Base.memory.Table }

// lookup implements Session.Lookup during an attempt. It abandons the attempt unless the primary is
// certain to find the same value.
func (a Attempt) lookup(k Key) Value {
	s := a.s
	missing := Value{region: k.Region, now: s.now}
	// A key near its expiry may already have expired on the primary. And a key that has expired
	// here may have been renewed there, by a write that is still in transit.
	element, found, ok := a.table().ReadTentatively(s.now, s.now+expiryMargin, k.Name)
	// A plain read would wait for an uncommitted write, and fail if a failover undid that write.
	// Forwarding takes about as long, and survives a failover.
	committed := s.WritePermit.replicator.Reads.Uncommitted(k.Name) == 0
	// A tier may have been turned on while the session waited for the command lock.
	if !ok || !committed || k.Region.tiered.Load() || k.Region.Confirms {
		a.Abandon()
		return missing
	}
	if !found || !exists(&element) {
		s.Misses++
		return missing
	}
	s.Hits++
	return Value{element: element, region: k.Region, now: s.now, found: true}
}

// remove implements Session.Delete during an attempt. It succeeds only if the key is missing.
func (a Attempt) remove(k Key) error {
	if a.lookup(k).found {
		return a.Abandon()
	}
	return k.Region.Check(cache.Command{Op: cache.Remove, Key: k.Name})
}

// edit implements Session.edit during an attempt. It leaves an edit that takes long to the primary,
// because the work would probably be done twice.
func (a Attempt) edit(k Key, kind collection.Kind, event string, quick bool, f func(*collection.Edit) error) error {
	old := a.lookup(k)
	change, err := old.edited(kind, event, func(e *collection.Edit) error {
		if !quick && e.Len() > maxScannedUnderLock {
			return ErrAbandoned
		}
		return runDeferrable(e, f)
	})
	if err != nil || change.action != keep {
		return a.Abandon()
	}
	return nil
}

// checkMemory implements Session.CheckMemory during an attempt. If memory may be full, it leaves
// the decision to the primary, which also counts and logs the refusal.
func (a Attempt) checkMemory() error {
	table := a.table()
	if table.Budget().Pressure() >= store.Refusing || table.Refuses() || a.s.WritePermit.replicator.LacksMemory() {
		return a.Abandon()
	}
	return nil
}
