// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A patch changes some bytes of a value in place, and costs by them. But peers that merge take only whole
// values. So their log does not get each version of a long value: the region holds back the latest one
// until its caller asks for it, or until the key is written in another way.

// MaxSentAtOnce is the length of the longest value of which each patch is appended to the log.
const MaxSentAtOnce = 32 << 10

// A Patch is a change of some bytes of a value. Its functions run under the shard's lock.
type Patch struct {
	// Length returns the length that the value is to have, at least its present one. If ok is false
	// nothing is changed.
	Length func(present int) (n int, ok bool)
	// Write changes the value, which has been padded with zeros, and reports whether it has. It must
	// not keep b.
	Write func(b []byte) (changed bool)
	// MayHoldBack says that the caller will call SendHeld if the result is PatchHeld.
	MayHoldBack bool
	// Frequent says that such patches come in long series, so that a short value is held back too.
	Frequent bool
}

// A PatchResult says what Region.Patch has done.
type PatchResult uint8

// The results.
const (
	PatchDeclined  PatchResult = iota // nothing; the caller must use Apply
	PatchUnchanged                    // the value had these bytes
	PatchStored
	PatchHeld // stored, and the first of a series that is held back from the log
)

// An deferredChange is the version of a key that is held back. Only a patch changes its bytes, and that
// updates it.
type deferredChange struct {
	change      cache.Change // Replaced is the last version that the log has
	clockTicket uint64       // of the clock, from the first patch of the series
}

// Patch changes a value in place and keeps its lifetime. It does not keep the key.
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
		r.sendDeferred(e.Key(), u.hash) // a peer's version has followed it, so this patch begins another series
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
	if e.Attr() == r.attrs.Default {
		u.SetAttr(r.attrs.Kept)
	}
	replaced := e.Stamp()
	u.setStamp(u.nextStamp(), u.now)
	u.noteDependent(collection.Dependency{Kind: cache.Appends}, replaced)
	if p.MayHoldBack && (p.Frequent || length > MaxSentAtOnce) {
		return u.deferSend(replaced)
	}
	if held := s.deferred[e.Key()]; held != nil { // its bytes have just changed
		replaced = held.change.Replaced
		r.dropDeferred(s, held)
	}
	u.send(replaced)
	return PatchStored
}

// deferSend takes the place of send. The series keeps the turn of its first patch, so no time counts
// as settled from that on.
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
		result = PatchHeld
	} else {
		r.clock.End(u.clockTicket)
	}
	held.change.Element = cache.Element{Key: e.Key(), Value: cache.Value{Bytes: e.Bytes()}, Attr: e.Attr(), Stamp: e.Stamp(), Accessed: u.now}
	return result
}

// sendDeferred appends the version of a key that is held back, if there is one. It precedes any other
// write of the key, so that peers get its versions in order. The caller has locked the shard.
func (r *Region) sendDeferred(key string, hash uint64) {
	s := r.shard(hash)
	held := s.deferred[key]
	if held == nil {
		return
	}
	var at store.Cursor
	at.Seek(r.mem, key, hash)
	if e := at.Entry; e != nil && e.HasValue() && e.Stamp() == held.change.Element.Stamp { // else the journal has a later record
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

// SendHeld appends the version of a key to the log that Patch has held back, unless that has happened.
func (r *Region) SendHeld(key string) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	r.sendDeferred(key, hash)
}

// SendAllHeld is SendHeld for all keys.
func (r *Region) SendAllHeld() {
	if r.deferredCount.Load() == 0 {
		return
	}
	r.mem.LockEach(func(shard int) {
		for key := range r.shards[shard].deferred {
			r.sendDeferred(key, r.mem.Hash(key))
		}
	})
}
