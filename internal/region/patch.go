// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math/bits"
	"unsafe"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/store/collection"
)

// A patch changes some bytes of a value in place, and costs by them. But peers take only whole
// values. So the log does not get each version of a long value: the region holds back the latest one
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

// An unsent is the version of a key that is held back. Only a patch changes its bytes, and that
// updates it.
type unsent struct {
	change cache.Change // Replaced is the last version that the log has
	turn   uint64       // of the clock, from the first patch of the series
}

// Patch changes a value in place and keeps its lifetime. It does not keep the key.
func (r *Region) Patch(now int64, key string, more bool, p Patch) PatchResult {
	var u update
	locked := u.begin(r, now, key, more)
	if !locked {
		return PatchDeclined
	}
	result := u.patch(p)
	u.end(result >= PatchStored)
	return result
}

func (u *update) patch(p Patch) PatchResult {
	if !u.holdsOrdinary(cache.FormBytes) || !u.canRewrite() {
		return PatchDeclined
	}
	r, e := u.region, u.entry
	if held := u.shard.unsent[e.key()]; held != nil && held.change.Element.Stamp != e.stamp() {
		u.shard.sendUnsent(r, e.key()) // a peer's version has followed it, so this patch begins another series
	}
	present := len(e.bytes())
	length, ok := p.Length(present)
	if !ok || length == 0 || !u.fits(int(e.keyLen)+length) {
		return PatchDeclined
	}
	u.shard.edits++
	changed := p.Write(e.mutableBytes(length))
	if !changed && length == present {
		r.mem.touch(u.shard, e, u.now)
		return PatchUnchanged
	}
	if e.attr == r.attr {
		e.traits = r.mem.traits.get(r.keptAttr, e.writer, extra{})
	} else if e.extra != nil {
		e.extra.object = nil // the Go value was made from the old bytes
	}
	replaced := e.stamp()
	u.restamp(u.nextStamp(), u.now, length-present, 0, 0)
	u.noteDependent(collection.Dependency{Kind: cache.Appends}, replaced)
	if e.shared && p.MayHoldBack && (p.Frequent || length > MaxSentAtOnce) {
		return u.holdBack(replaced)
	}
	if held := u.shard.unsent[e.key()]; held != nil { // its bytes have just changed
		replaced = held.change.Replaced
		u.shard.dropUnsent(r, held)
	}
	u.send(replaced, e.bytes())
	return PatchStored
}

// Head is Get for a live value of cache.FormBytes, which it leaves out. If ok is false, it has counted
// nothing.
func (r *Region) Head(now int64, key string) (head cache.Element, ok bool) {
	if !r.allowsInPlace || r.sampler.Load() != nil {
		return head, false
	}
	hash := hashOf(key, r.seed)
	s := r.mem.shard(hash)
	r.mem.rlock(s)
	defer r.mem.runlock(s)
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.form != cache.FormBytes || !e.liveAt(now) {
		return head, false
	}
	s.hits.Add(1)
	r.mem.touch(s, e, now)
	return cache.Element{Key: e.key(), Attr: e.attr, Stamp: e.stamp(), Accessed: e.lastAccess(), State: cache.Live}, true
}

// mutableBytes makes the value private, pads it with zeros to a length, and returns it.
func (e *entry) mutableBytes(length int) []byte {
	present, whole := e.dataLen(), int(e.keyLen)+length
	if !e.private() || whole > patchRoom(present) {
		b := make([]byte, patchRoom(whole))
		copy(b, unsafe.String(e.data, present))
		e.setData(borrow.String(b))
	}
	e.length = uint32(whole) | privateBit
	b := unsafe.Slice(e.data, whole)
	clear(b[present:])
	return b[e.keyLen:]
}

// patchRoom is room for any length. A long value gets up to an eighth more, so that a series of
// appends copies it a logarithmic number of times.
func patchRoom(length int) int {
	if length <= maxPrivate {
		return room(length)
	}
	step := 1 << (bits.Len(uint(length)) - 4)
	return (length + step - 1) &^ (step - 1)
}

// holdBack takes the place of send. The series keeps the turn of its first patch, so no time counts
// as settled from that on.
func (u *update) holdBack(replaced cache.Stamp) PatchResult {
	r, s, e := u.region, u.shard, u.entry
	result := PatchStored
	held := s.unsent[e.key()]
	if held == nil {
		held = &unsent{change: cache.Change{Op: cache.Put, Region: r.settings.Name, Replaced: replaced}, turn: u.turn}
		if s.unsent == nil {
			s.unsent = map[string]*unsent{}
		}
		s.unsent[e.key()] = held
		r.mem.unsent.Add(1)
		result = PatchHeld
	} else {
		r.clock.End(u.turn)
	}
	held.change.Element = cache.Element{Key: e.key(), Value: cache.Value{Bytes: e.bytes()}, Attr: e.attr, Stamp: e.stamp(), Accessed: u.now}
	return result
}

// sendUnsent appends the version of a key that is held back, if there is one. It precedes any other
// write of the key, so that peers get its versions in order. The caller has locked the shard.
func (s *shard) sendUnsent(r *Region, key string) {
	if held := s.unsent[key]; held != nil {
		e, _ := s.find(key, uint32(hashOf(key, r.seed)))
		if e != nil && e.state == cache.Live && e.stamp() == held.change.Element.Stamp { // else the journal has a later record
			r.journalEntry(e, e.bytes())
		}
		r.log.Append(&held.change)
		s.dropUnsent(r, held)
	}
}

func (s *shard) dropUnsent(r *Region, held *unsent) {
	delete(s.unsent, held.change.Element.Key)
	if len(s.unsent) == 0 {
		s.unsent = nil
	}
	r.clock.End(held.turn)
	r.mem.unsent.Add(-1)
}

// SendHeld appends the version of a key to the log that Patch has held back, unless that has happened.
func (r *Region) SendHeld(key string) {
	s := r.mem.shard(hashOf(key, r.seed))
	s.lock()
	defer s.unlock()
	s.sendUnsent(r, key)
}

// SendAllHeld is SendHeld for all keys.
func (r *Region) SendAllHeld() {
	for i := 0; i < len(r.mem.shards) && r.mem.unsent.Load() > 0; i++ {
		s := &r.mem.shards[i]
		s.lock()
		for key := range s.unsent {
			s.sendUnsent(r, key)
		}
		s.unlock()
	}
}
