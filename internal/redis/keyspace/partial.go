// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"

	"lateral/internal/base/cache"
)

// This file handles partial replicas: regions whose memory holds only some of the keys. That is the
// case with a backing tier.
//
// A command that needs a key that is not in memory ends without any effect, and records a Miss. On
// a replica, the owner of the session then relays the command to the primary. On the primary, it
// runs a Fetch outside the command lock and repeats the command.

// A Miss is the reason why a request has to run again.
type Miss uint8

// The kinds of Miss. If a request has several, the one listed last wins.
const (
	NoMiss     Miss = iota
	MissedKeys      // the session's Fetch has to read keys from the backing tier
	// the request must list the backing tier's keys, which a forwarded request cannot do under the
	// command lock
	MissedList
	MissedRelay // only the primary can answer
)

// ErrMissed takes the place of the reply of a request that recorded a Miss and has to run again.
var ErrMissed = errors.New("the request needs what this host does not have in memory")

// Missed reports whether the current request has recorded a Miss.
func (s *Session) Missed() bool { return s.miss != NoMiss }

// TakeMiss returns and clears the reason why the last request has to run again. A caller that sets
// Session.RetriesMisses calls it after each request.
func TakeMiss(s *Session) (miss Miss) {
	miss, s.miss = s.miss, NoMiss
	if miss != NoMiss {
		s.readErr = nil
	}
	if miss != MissedKeys && s.fetch != nil {
		s.fetch.wanted = nil
	}
	return miss
}

// NeedsPrimary reports whether only the primary can answer for a key that memory lacks.
func (r *Region) NeedsPrimary() bool {
	return r.Backed() && r.backing.NeedsPrimary()
}

// readWithoutWaiting reads a key from memory, or from the Pin that an earlier fetch left for it.
// known is false if the key would have to be fetched from a tier.
func (k Key) readWithoutWaiting(now int64) (r readResult, known bool) {
	r.element, r.found = k.Region.probe(now, k.Name)
	if r.found {
		return r, true
	}
	return k.readPinOrTombstone(now)
}

// readPinOrTombstone reads a key that has no value in memory. known is true if a pin has the key's
// state, or if a tombstone shows that the key was removed.
func (k Key) readPinOrTombstone(now int64) (r readResult, known bool) {
	if !k.Region.Backed() {
		return r, false
	}
	r.element, r.found, known = k.Region.backing.Pinned(k.Name)
	if known {
		return r.at(now), true
	}
	if k.Region.memory == nil {
		return r, false
	}
	rec, _ := k.Region.memory.Table.Lookup(k.Name)
	return r, rec.State == cache.Tombstone
}

// needsFetch reports whether a key of a partial replica still has to be fetched. It is false if
// fetching the key has already failed.
func (s *Session) needsFetch(k Key) bool {
	_, known := k.readWithoutWaiting(k.Region.Now())
	return !known && s.fetchError(k) == nil
}

func (s *Session) fetchError(k Key) error {
	if s.fetch == nil {
		return nil
	}
	return s.fetch.failed[k]
}

// EnsureFetched makes sure that k can be read without waiting for a tier. Otherwise it marks the
// request to run again (see Miss). Call it before an operation that does not make this check
// itself, such as comparing versions.
func EnsureFetched(s *Session, k Key) {
	if k.Region.Backed() && s.needsFetch(k) {
		s.missKey(k)
	}
}

// RequireFetched makes sure that key can be read without waiting for the backing tier. Otherwise it
// marks the request to run again (see Miss). A command that writes several keys calls it for each
// key first, under the exclusive command lock, because the command cannot run again once it has
// written.
func RequireFetched(s *Session, key []byte) {
	k := s.Key(key)
	if s.writeBuffer != nil || !k.Region.Backed() {
		return
	}
	if _, known := k.readWithoutWaiting(s.now); !known {
		readUnfetched(s, k)
	}
}

// RequireWritable fails the current command if the backing tier would refuse a write to key. A
// command that writes several keys calls it for each key before the first write.
func RequireWritable(s *Session, key []byte) {
	if k := s.Key(key); s.writeBuffer == nil && s.readErr == nil && k.Region.Backed() {
		s.readErr = k.Region.Check(cache.Command{Op: cache.Remove, Key: k.Name})
	}
}

// maxRounds bounds how often a transaction restarts to fetch keys. A script may use different keys
// on each run, for example if it derives them from a counter.
const maxRounds = 3

// mayMiss reports whether the current request can be abandoned and run again.
func (s *Session) mayMiss() bool {
	return s.RetriesMisses && !s.wroteViaStore && !s.committing && (!s.atomic || (s.repeatable && s.writeBuffer != nil))
}

// mayHold reports whether the current transaction may wait for the tier while it keeps the command
// lock (see waitWithHold). Such a wait sends the writes made so far under the lock to the replicas.
// That is not allowed if they include writes of a forwarded request that is not answered yet.
func (s *Session) mayHold() bool { return s.writeBuffer != nil && (!s.inGroup || s.Preempt == 0) }

// missKey handles a key that is neither in memory nor pinned. If possible, it marks the request to
// run again, after a fetch or on the primary. A transaction on the primary that cannot restart
// fetches the key at once instead, keeping the command lock.
func (s *Session) missKey(k Key) {
	most := MaxTries
	if s.mayHold() {
		most = maxRounds
	}
	switch {
	case s.mayMiss() && k.Region.NeedsPrimary():
		s.noteMiss(MissedRelay)
	case s.mayMiss() && (s.fetch == nil || s.fetch.rounds < most):
		s.queueFetch(k)
		s.noteMiss(MissedKeys)
	case s.mayHold() && !k.Region.NeedsPrimary():
		s.queueFetch(k)
		s.waitWithHold(func() { s.fetch.Run(s.ctx) })
	}
}

func (s *Session) noteMiss(miss Miss) {
	s.miss, s.readErr = max(s.miss, miss), ErrMissed
	if s.script != nil {
		s.Transaction().Cancel(ErrMissed)
	} else {
		s.Transaction().Refuse(ErrMissed)
	}
}

// waitWithHold calls wait within a transaction, without giving up the command lock. It first marks
// the lock as held for long (cmdlock.Hold), so that other clients wait for it without blocking a
// thread or an event loop.
func (s *Session) waitWithHold(wait func()) {
	defer s.Stopwatch.BeginWait(WaitStorage).End()
	if s.script != nil && s.script.hold != nil {
		wait()
		return
	}
	s.MayWait()
	s.space.beginHold(func() bool { return false })
	defer s.space.endHold()
	wait()
}

// readUnfetched reads a key of a partial replica that is neither in memory nor pinned. If the
// request has to run again, the result's error is ErrMissed.
func readUnfetched(s *Session, k Key) readResult {
	if s.fetchError(k) == nil {
		s.missKey(k)
	}
	r, known := k.readPinOrTombstone(s.now)
	switch {
	case known:
	case s.Missed():
		r.err = ErrMissed
	case s.fetchError(k) != nil:
		r.err = s.fetchError(k)
	case k.Region.NeedsPrimary() && !s.WritePermit.Held(): // This host stopped being the primary during the request.
		r.err = ErrLoading
	// The request cannot run again, typically because it has started writing and the key was
	// evicted since. Read the tier under the command lock.
	default:
		r = searchUnderCommandLock(s, k)
	}
	if r.err != nil {
		failWithReadError(s, r.err)
	}
	return r
}

// runListing calls f, which lists the keys of the selected database. f may wait for a backing tier,
// so runListing chooses the way that blocks other clients least. If the request must run elsewhere,
// it records a Miss and does not call f.
func (s *Session) runListing(f func()) {
	regions := s.selected.db.Regions
	listed := func(r *Region) bool { return r.tierHasAllKeys.Load() }
	behind := func(r *Region) bool { return listed(r) && r.NeedsPrimary() }
	switch {
	case !slices.ContainsFunc(regions, listed):
		s.outsideCommandLock(f)
	case s.mayMiss() && slices.ContainsFunc(regions, behind):
		s.noteMiss(MissedRelay)
	case s.mayHold():
		s.waitWithHold(f)
	case s.mayMiss() && s.inGroup:
		s.noteMiss(MissedList)
	default:
		s.outsideCommandLock(f)
	}
}

// pinForWait pins the keys of a blocked read, so that another session can serve it under the
// command lock without waiting for the backing tier.
func (w *Waiter) pinForWait(now int64, keys ...Key) {
	for _, k := range keys {
		if !k.Region.Backed() {
			continue
		}
		pin := k.Region.backing.Pin(k.Name)
		if pin == nil {
			continue
		}
		w.pins = append(w.pins, pin)
		if r, known := k.readWithoutWaiting(now); known {
			pin.Fill(r.element, r.found)
		}
	}
}
