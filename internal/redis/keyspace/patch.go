// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A Patch changes some bytes of a string. Its functions may be called several times, and under a
// lock of the region. So they must be quick, and must not use the session.
type Patch struct {
	// Length returns the new length of the string, which must be at least the present length.
	Length func(present int) (int, error)
	// Write modifies the string, which has been padded with zeros to its new length, and reports
	// whether it changed anything. It must not retain b.
	Write func(b []byte) (changed bool)
	// Spans covers all bytes that Write may change. It may be nil for a short string.
	Spans []Span
	// Frequent requests that patches be batched before peers get the result, even if the string is
	// short.
	Frequent bool
}

// A Span is a range of bytes in a string.
type Span = store.Span

// Patch applies p to the string at key, keeps its TTL, and returns the new length. A missing key is
// an empty string. event is the name of the keyspace event. It is not a field of Patch because that
// would make p's functions escape to the heap.
func (s *Session) Patch(key []byte, event string, p Patch) (length int, err error) {
	k := s.Key(key)
	length, done := p.applyInPlace(s, k, event)
	if done {
		return length, nil
	}
	// General path: patch a copy of the string, and write it back conditionally.
	err = s.update(k, func(old Value) (Change, error) {
		present, err := old.Text()
		if err != nil {
			return Change{}, err
		}
		length, err = p.Length(len(present))
		if err != nil {
			return Change{}, err
		}
		if err := s.ReserveToStore(patchCopies*length, length-len(present)); err != nil {
			return Change{}, err
		}
		b := make([]byte, length)
		borrow.Copy(b, present)
		changed := p.Write(b)
		change, err := old.Rewrite(borrow.String(b), event) // b is not changed again
		if !changed && length == len(present) {
			return Change{}, err
		}
		return change.Depending(cache.Appends), err
	})
	return length, err
}

// patchCopies is the number of copies of a string that a patch allocates if it cannot work in
// place: the result, and the result joined to its key.
const patchCopies = 2

// lengthInPlace returns the new length for an in-place patch. ok is false if Length fails or
// returns 0; the caller then patches a copy instead.
func (p *Patch) lengthInPlace(present int) (length int, ok bool) {
	length, err := p.Length(present)
	return length, err == nil && length > 0
}

// applyInPlace tries to patch the string without copying it. If done is false, the caller must
// patch a copy instead.
func (p Patch) applyInPlace(s *Session, k Key, event string) (length int, done bool) {
	w := s.beginWrite(k, Event{classString, event})
	if w == nil {
		return p.applyToReplica(s, k)
	}
	text, done := w.Text()
	if done {
		length, done = p.lengthInPlace(len(text))
	}
	if done && w.Moves(length) {
		done = s.ReserveToStore(length, length-len(text)) == nil
	}
	done = done && length <= changelog.MaxString
	s.endWrite(k.Region, w, done && w.Patch(length, p.Spans, p.Write))
	if done {
		s.Hits++
	}
	return length, done
}

// applyToReplica tries to patch a string of a cache region in place. Peers of such a region accept
// only whole values, so the region may hold the result back to batch several patches.
func (p Patch) applyToReplica(s *Session, k Key) (length int, done bool) {
	if !s.writable(k.Region) || k.Region.cacheRegion() == nil {
		return 0, false
	}
	m := k.Region.memory
	result := m.Cache.Patch(s.now, k.Name, s.InLoop(), region.Patch{
		Length: func(present int) (n int, ok bool) {
			length, ok = p.lengthInPlace(present)
			return length, ok && s.ReserveToStore(length-present, length-present) == nil
		},
		Write:    p.Write,
		Frequent: p.Frequent,
		// Do not hold the patch back if the reply has to wait for peers.
		MayDefer: !k.Region.needsAcks.Load() && !s.WritePermit.Uncommitted() && !s.inGroup,
	})
	if result == region.PatchDeclined {
		return 0, false
	}
	s.Hits++
	if result != region.PatchUnchanged {
		s.afterWrite(k.Region)
	}
	if result == region.PatchDeferred {
		name := strings.Clone(k.Name)
		time.AfterFunc(holdTime(length), func() { m.Cache.SendDeferred(name) })
	}
	return length, true
}

// Inspect reads a key for a caller that needs only its type and TTL. A string may be returned
// without its bytes, so that the next patch can still change them in place.
func (s *Session) Inspect(k Key) Value {
	if m := s.memoryOf(k.Region); m != nil {
		if head, ok := m.Table.Head(s.now, k.Name); ok {
			s.Hits++
			return Value{element: head, region: k.Region, now: s.now, found: true}
		}
	}
	return s.Lookup(k)
}

// holdTime returns how long the patches of a string of this length are batched before peers get the
// result. It limits the traffic for one key to 128 MiB per second.
func holdTime(length int) time.Duration {
	return time.Duration(1+length/(128<<10)) * time.Millisecond
}

// sendHeld replicates the patched strings that the region has delayed in order to batch further
// patches.
func (r *Region) sendHeld() {
	if c := r.cacheRegion(); c != nil {
		c.SendAllDeferred()
	}
}

// SendHeld replicates the patched strings that regions have delayed for batching, although the
// writes are already acknowledged. It is called after the last session has ended, before the node
// stops.
func (k *Keyspace) SendHeld() {
	for _, r := range k.Regions() {
		r.sendHeld()
	}
}
