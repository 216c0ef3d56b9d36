// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"slices"

	"lateral/cache"
)

// The memory of a database with a backing tier is a partial copy, and so is that of a follower whose other tiers may be
// behind. A command that misses a key there ends without an effect. The owner of the session then relays it to the
// primary, or on the primary runs a Fetch outside the gate and repeats it.

// A Miss is why a request has to run again.
type Miss uint8

// The misses. Of several, the last in this list counts.
const (
	NoMiss      Miss = iota
	MissedKeys       // the session's Fetch wants them
	MissedList       // it lists the tier, which it cannot do within a group
	MissedRelay      // only the primary can answer
)

// ErrMissed stands for the reply of such a request.
var ErrMissed = errors.New("the request needs what this host does not have in memory")

// Missed reports whether TakeMiss has one to return.
func (s *Session) Missed() bool { return s.miss != NoMiss }

// TakeMiss follows a request that may be Repeated.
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
	return r.backing != nil && r.tiered.Load() && r.backing.NeedsPrimary()
}

// isPartial reports whether the rules of this file apply to a region.
func (r *Region) isPartial() bool { return r.Backed() || r.NeedsPrimary() }

// readWithoutWaiting reads a key of such a region without a wait, if memory or a pin knows it.
func (k Key) readWithoutWaiting(now int64) (r readResult, known bool) {
	r.element, r.found = k.Region.probe(now, k.Name)
	if r.found {
		return r, true
	}
	return k.readPinOrTombstone(now)
}

// readPinOrTombstone is readWithoutWaiting for a key of which memory has no value.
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
	rec, _ := k.Region.memory.Region.Table().Lookup(k.Name)
	return r, rec.State == cache.Tombstone
}

// needsFetch reports whether a key of such a region is yet to be fetched.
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

// Expect precedes a use of a key that cannot end in a miss, such as a comparison of versions.
func Expect(s *Session, k Key) {
	if k.Region.tiered.Load() && k.Region.isPartial() && s.needsFetch(k) {
		s.missKey(k)
	}
}

// Require precedes a command that writes several keys, under the exclusive gate. A miss after its first write would come
// too late.
func Require(s *Session, key []byte) {
	k := s.Key(key)
	if s.writeBuffer != nil || !k.Region.Backed() {
		return
	}
	if _, known := k.readWithoutWaiting(s.now); !known {
		readUnfetched(s, k)
	}
}

// RequireWritable precedes a command that writes several keys, and fails it if the backing tier refuses one of them.
func RequireWritable(s *Session, key []byte) {
	if k := s.Key(key); s.writeBuffer == nil && s.readErr == nil && k.Region.Backed() {
		s.readErr = k.Region.Check(cache.Command{Op: cache.Remove, Key: k.Name})
	}
}

// maxRounds is how often a transaction starts again for keys. A script may name other keys each time, as one does that
// makes them from a counter.
const maxRounds = 3

// mayMiss reports whether the current request would run again.
func (s *Session) mayMiss() bool {
	return s.Repeated && !s.wroteViaStore && !s.committing && (!s.atomic || (s.repeatable && s.writeBuffer != nil))
}

// mayHold reports whether the transaction can wait for the tier with a cmdlock.Hold. That sends the group so far, which
// must not have the writes of a forwarded request without its answer.
func (s *Session) mayHold() bool { return s.writeBuffer != nil && (!s.inGroup || s.Preempt == 0) }

// missKey ends the request, or else pins the key where that is possible.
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

// waitWithHold calls wait within a transaction. Other clients wait meanwhile, but block no thread and no event loop.
func (s *Session) waitWithHold(wait func()) {
	if s.script != nil && s.script.hold != nil {
		wait()
		return
	}
	s.MayWait()
	s.space.beginHold(func() bool { return false })
	defer s.space.endHold()
	wait()
}

// readUnfetched reads a key that is not in hand.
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
	case k.Region.NeedsPrimary() && !s.WritePermit.Held(): // this host has lost its role during the request
		r.err = ErrLoading
	default: // the request has begun to write, and a limit has evicted the key since
		r = searchUnderCommandLock(s, k)
	}
	if r.err != nil {
		failWithReadError(s, r.err)
	}
	return r
}

// runListing calls f, which lists the selected database, where no other client waits for a backing tier.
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

// pinForWait pins the keys of a blocked read, which another session will serve under the gate.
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
