// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A Patch changes some bytes of a string. Its functions may be called several times, and under a
// lock of the region. So they must be quick, and must not use the session.
type Patch struct {
	// Length returns the length that the string is to have, at least its present one.
	Length func(present int) (int, error)
	// Write changes the string, which has been padded with zeros, and reports whether it has. It must
	// not keep b.
	Write func(b []byte) (changed bool)
	// Spans has all bytes that Write may change. It may be nil for a short string.
	Spans []Span
	// Frequent has the patches gathered for peers even if the string is short.
	Frequent bool
}

// A Span is some bytes of a string.
type Span = store.Span

// Patch changes a string and keeps its lifetime; an absent key is an empty string. It returns the
// new length. event names the keyspace event; as a field it would move the functions to the heap.
func (s *Session) Patch(key []byte, event string, p Patch) (length int, err error) {
	k := s.Key(key)
	length, done := p.applyInPlace(s, k, event)
	if done {
		return length, nil
	}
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

// patchCopies is how often a string exists that is patched by the general path: as the result, and joined to its key.
const patchCopies = 2

// lengthInPlace returns the new length of a string, unless Session.Patch has an error to report.
func (p *Patch) lengthInPlace(present int) (length int, ok bool) {
	length, err := p.Length(present)
	return length, err == nil && length > 0
}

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

// applyToReplica is applyInPlace for a cache region, whose peers take only whole values.
func (p Patch) applyToReplica(s *Session, k Key) (length int, done bool) {
	if !s.writable(k.Region) {
		return 0, false
	}
	m := k.Region.memory
	result := m.Region.Patch(s.now, k.Name, s.InLoop(), region.Patch{
		Length: func(present int) (n int, ok bool) {
			length, ok = p.lengthInPlace(present)
			return length, ok && s.ReserveToStore(length-present, length-present) == nil
		},
		Write:       p.Write,
		Frequent:    p.Frequent,
		MayHoldBack: !k.Region.needsAcks.Load() && !s.WritePermit.Uncommitted() && !s.inGroup, // else the reply waits for peers
	})
	if result == region.PatchDeclined {
		return 0, false
	}
	s.Hits++
	if result != region.PatchUnchanged {
		s.afterWrite(k.Region)
	}
	if result == region.PatchHeld {
		name := strings.Clone(k.Name)
		time.AfterFunc(holdTime(length), func() { m.Region.SendHeld(name) })
	}
	return length, true
}

// Inspect is Lookup for a caller that needs only the type and the lifetime. A string may come without
// its bytes, which leaves the next patch free to change them in place.
func (s *Session) Inspect(k Key) Value {
	if m := s.memoryOf(k.Region); m != nil {
		if head, ok := m.Region.Table().Head(s.now, k.Name); ok {
			s.Hits++
			return Value{element: head, region: k.Region, now: s.now, found: true}
		}
	}
	return s.Lookup(k)
}

// holdTime is for how long the patches of a long string are gathered before peers are sent the
// result. It bounds the traffic for one key at 128 MiB a second.
func holdTime(length int) time.Duration {
	return time.Duration(1+length/(128<<10)) * time.Millisecond
}

// sendHeld gives the log what patches have held back.
func (r *Region) sendHeld() {
	if r.memory != nil {
		r.memory.Region.SendAllHeld()
	}
}

// SendHeld gives the log all writes that have been answered. It is called when the last session has
// ended, before the node stops.
func (k *Keyspace) SendHeld() {
	for _, r := range k.Regions() {
		r.sendHeld()
	}
}
