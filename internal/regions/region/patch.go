// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A patch changes part of a value in place, at a cost proportional to the bytes changed. Peers that
// merge accept only whole values, however, so logging every version of a long value would be
// expensive. Instead the region defers logging until the caller calls SendDeferred or the key is
// written in some other way, and then logs only the latest version.

// MaxSentAtOnce is the value length in bytes above which the logging of a patch may be deferred.
const MaxSentAtOnce = 32 << 10

// A Patch describes a change to part of a value. Its functions run under the shard lock.
type Patch struct {
	// Length returns the value's new length, which must be at least the present length. If ok is
	// false, the patch is declined.
	Length func(present int) (n int, ok bool)
	// Write modifies the value, which has been padded with zeros to the new length, and reports
	// whether anything changed. It must not retain b.
	Write func(b []byte) (changed bool)
	// MayDefer allows logging to be deferred. The caller must then call SendDeferred if the result
	// is PatchDeferred.
	MayDefer bool
	// Frequent indicates that many such patches tend to follow each other, so logging is deferred
	// even for a short value.
	Frequent bool
}

// A PatchResult is the outcome of Region.Patch.
type PatchResult uint8

// The outcomes of Region.Patch.
const (
	PatchDeclined  PatchResult = iota // nothing was done; the caller must use Apply
	PatchUnchanged                    // the value already had these bytes
	PatchStored
	PatchDeferred // stored, and starts a series of patches whose logging is deferred
)

// A deferredChange is the latest version of a patched key that has not been logged yet. It shares
// its bytes with the table entry. Only a patch modifies those bytes, and the patch also updates the
// deferredChange.
type deferredChange struct {
	change      cache.Change // the change to log; its Replaced is the last version that was logged
	clockTicket uint64       // result of Clock.Begin for the first patch of the series
}

// Patch changes a value in place and preserves its TTL. It does not retain key.
func (r *Region) Patch(now int64, key string, more bool, p Patch) PatchResult {
	var u inPlaceWrite
	locked := u.begin(r, now, key, more)
	if !locked {
		return PatchDeclined
	}
	result := u.patch(p)
	u.end(result >= PatchStored)
	return result
}

func (u *inPlaceWrite) patch(p Patch) PatchResult {
	if !u.holdsOrdinary() || !u.canRewrite() {
		return PatchDeclined
	}
	r, e := u.region, u.Entry
	s := r.shard(u.hash)
	if held := s.deferred[e.Key()]; held != nil && held.change.Element.Stamp != e.Stamp() {
		// A peer's write has replaced the deferred version, so log that version and start a new
		// series.
		r.sendDeferred(e.Key(), u.hash)
	}
	length, ok := p.Length(len(e.Bytes()))
	if !ok || length == 0 || !u.fits(len(e.Key())+length) {
		return PatchDeclined
	}
	u.CountEdits(1)
	changed := u.PatchBytes(length, p.Write)
	if !changed {
		u.Touch(u.now)
		return PatchUnchanged
	}
	// Mark the write as one that preserves the TTL.
	if e.Attr() == r.attrs.Default {
		u.SetAttr(r.attrs.Kept)
	}
	replaced := e.Stamp()
	u.setStamp(u.nextStamp(), u.now)
	u.noteDependent(collection.Dependency{Kind: cache.Appends}, replaced)
	if p.MayDefer && (p.Frequent || length > MaxSentAtOnce) {
		return u.deferSend(replaced)
	}
	// This patch has overwritten the deferred version's bytes, so log the new version in its place.
	if held := s.deferred[e.Key()]; held != nil {
		replaced = held.change.Replaced
		r.dropDeferred(s, held)
	}
	u.send(replaced)
	return PatchStored
}

// deferSend records the entry as the key's deferred change instead of logging it. The first patch
// of a series stays registered with the clock (Clock.Begin) until the series is logged. Peers are
// thus not told that this node has logged everything up to a later time.
func (u *inPlaceWrite) deferSend(replaced cache.Stamp) PatchResult {
	r, e := u.region, u.Entry
	s := r.shard(u.hash)
	result := PatchStored
	held := s.deferred[e.Key()]
	if held == nil {
		held = &deferredChange{change: cache.Change{Op: cache.Put, Region: r.settings.Name, Replaced: replaced}, clockTicket: u.clockTicket}
		if s.deferred == nil {
			s.deferred = map[string]*deferredChange{}
		}
		s.deferred[e.Key()] = held
		r.deferredCount.Add(1)
		result = PatchDeferred
	} else {
		r.clock.End(u.clockTicket)
	}
	held.change.Element = cache.Element{Key: e.Key(), Value: cache.Value{Bytes: e.Bytes()}, Attr: e.Attr(), Stamp: e.Stamp(), Accessed: u.now}
	return result
}

// sendDeferred logs the key's deferred change, if there is one. It must be called before any other
// write of the key, so that peers receive the versions in order. The shard must be locked.
func (r *Region) sendDeferred(key string, hash uint64) {
	s := r.shard(hash)
	held := s.deferred[key]
	if held == nil {
		return
	}
	var at store.Cursor
	at.Seek(r.mem, key, hash)
	// Journal the entry, unless it has changed since. In that case the journal already has a later
	// record.
	if e := at.Entry; e != nil && e.HasValue() && e.Stamp() == held.change.Element.Stamp {
		r.journal.changedInPlace(e)
	}
	r.log.Append(&held.change)
	r.dropDeferred(s, held)
}

func (r *Region) dropDeferred(s *shardState, held *deferredChange) {
	delete(s.deferred, held.change.Element.Key)
	if len(s.deferred) == 0 {
		s.deferred = nil
	}
	r.clock.End(held.clockTicket)
	r.deferredCount.Add(-1)
}

// SendDeferred logs the version of key that Patch deferred, unless it has been logged already.
func (r *Region) SendDeferred(key string) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	r.sendDeferred(key, hash)
}

// SendAllDeferred logs every version that Patch has deferred.
func (r *Region) SendAllDeferred() {
	if r.deferredCount.Load() == 0 {
		return
	}
	r.mem.LockEach(func(shard int) {
		for key := range r.shards[shard].deferred {
			r.sendDeferred(key, r.mem.Hash(key))
		}
	})
}
