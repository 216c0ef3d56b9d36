// SPDX-License-Identifier: Apache-2.0

package secret

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
)

// maxStrangers is how many rejected peers are remembered.
const maxStrangers = 64

// strangerTime is how long a peer stays listed after its last rejection.
const strangerTime = 5 * time.Minute

// Strangers records the peers that failed authentication, and why, for status reports. The zero
// value is ready to use. Its methods are safe for concurrent use.
type Strangers struct {
	mu   sync.Mutex // guards the fields below
	list map[netip.Addr]*refusal
}

// A refusal is the record of one rejected peer.
type refusal struct {
	cache.Stranger
	vague bool // only the peer knows the exact reason
}

// Refuse records that a peer was rejected. fresh reports whether the peer or the reason is new.
func (s *Strangers) Refuse(addr netip.Addr, why string, now time.Time) (fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.noteLocked(addr, why, false, now)
}

// Mention records that a peer was rejected, but prefers a recently recorded reason to the new one.
// Two nodes that reject each other get different errors depending on which one dials, and this
// keeps the reported reason stable.
//
// Set vague if only the peer knows the details of the reason. A specific reason does replace a
// vague one. fresh reports whether the peer or the recorded reason is new.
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

// forgetLocked removes the peer whose last rejection is the oldest.
func (s *Strangers) forgetLocked() {
	var oldest netip.Addr
	for a, g := range s.list {
		if o := s.list[oldest]; o == nil || g.Last.Before(o.Last) {
			oldest = a
		}
	}
	delete(s.list, oldest)
}

// Forget removes a peer from the list. Call it when the peer has been accepted.
func (s *Strangers) Forget(addr netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.list, addr.Unmap())
}

// List returns the recently rejected peers, sorted by address.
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
