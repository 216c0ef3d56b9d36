// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/cache"
)

// maxStrangers is how many refused parties are remembered.
const maxStrangers = 64

// strangerTime is for how long a party is listed after its last refusal.
const strangerTime = 5 * time.Minute

// Strangers remembers which parties were refused, and why, to report them. The zero value is
// ready to use; its methods may be called concurrently.
type Strangers struct {
	mu   sync.Mutex // guards the fields below
	list map[netip.Addr]*refusal
}

// A refusal is what is known about one refused party.
type refusal struct {
	cache.Stranger
	vague bool // only the other side knows the reason in detail
}

// Refuse records that a party was refused. fresh reports whether party or reason are new.
func (s *Strangers) Refuse(addr netip.Addr, why string, now time.Time) (fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.noteLocked(addr, why, false, now)
}

// Mention is Refuse for a reason that does not replace a better one that is already known: two
// parties that refuse each other do so whichever connects, with different reasons. vague marks
// the least informative one.
func (s *Strangers) Mention(addr netip.Addr, why string, vague bool, now time.Time) (fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.list[addr.Unmap()]; g != nil && now.Sub(g.Last) < strangerTime && (vague || !g.vague) {
		why, vague = g.Why, g.vague
	}
	return s.noteLocked(addr, why, vague, now)
}

func (s *Strangers) noteLocked(addr netip.Addr, why string, vague bool, now time.Time) (fresh bool) {
	addr = addr.Unmap()
	g := s.list[addr]
	if g == nil {
		if len(s.list) >= maxStrangers {
			s.forgetLocked()
		}
		if s.list == nil {
			s.list = map[netip.Addr]*refusal{}
		}
		g = &refusal{Stranger: cache.Stranger{Addr: addr.String()}}
		s.list[addr] = g
	}
	fresh = g.Why != why
	g.Why, g.Last, g.vague = why, now, vague
	g.Count++
	return fresh
}

// forgetLocked removes the party whose last refusal is the oldest.
func (s *Strangers) forgetLocked() {
	var oldest netip.Addr
	for a, g := range s.list {
		if o := s.list[oldest]; o == nil || g.Last.Before(o.Last) {
			oldest = a
		}
	}
	delete(s.list, oldest)
}

// Forget takes a party off the list, because it has been accepted since.
func (s *Strangers) Forget(addr netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.list, addr.Unmap())
}

// List returns the recently refused parties, by address.
func (s *Strangers) List(now time.Time) (out []cache.Stranger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.list {
		if now.Sub(g.Last) < strangerTime {
			out = append(out, g.Stranger)
		}
	}
	slices.SortFunc(out, func(a, b cache.Stranger) int { return cmp.Compare(a.Addr, b.Addr) })
	return out
}
