// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/local"
	"lateral/internal/regions/lease"
)

// strictState is what a region with Strict=true has besides: its memory is served only under leases
// from all members of its endpoints, and a removal returns when no member serves what was
// removed any more.
type strictState struct {
	started time.Time // of the node; leases are counted from it
	leases  []*lease.Leases

	Unleased    atomic.Uint64 // gets that found no lease
	uniqueLoads atomic.Uint64 // numbers the loads that no other caller may join
}

// StrictOf returns the strict of a region that is about to be made, nil if it
// has none.
func StrictOf(n *local.Process, c *ccf.Region, mode coherence.Mode, endpoints []*Peers) (*strictState, error) {
	if !c.Strict {
		return nil, nil
	}
	if mode.Replicated() {
		return nil, fmt.Errorf("region %s: Strict=true, but it is replicated, and no lease covers the peers' copies: "+
			"set IsLateral=false in its elementattributes, or remove Strict", c.Name)
	}
	s := &strictState{started: n.Started}
	for _, e := range endpoints {
		s.leases = append(s.leases, e.Leases)
		if !e.Net.Config.Receive {
			n.Log.Warn("a strict region is never served from memory here: with Receive=false no removal would arrive", "region", c.Name, "endpoint", e.Net.Name)
		}
	}
	return s, nil
}

// A leaseEnd says till when memory may be served: ns since the node's start.
type leaseEnd int64

// Take is to be called before memory is read.
func (s *strictState) Take() leaseEnd {
	l := leaseEnd(math.MaxInt64)
	for _, m := range s.leases {
		l = min(l, leaseEnd(m.Until()))
	}
	return l
}

// Good is to be called after memory was read: the process may have been
// stopped in between for any time, and a lease that came since says nothing of
// what was read before.
func (s *strictState) Good(l leaseEnd) bool {
	return leaseEnd(time.Since(s.started)) < l
}

// strictGet is Get of a strict region.
func (m *Region) strictGet(now int64, key string) (cache.Element, bool) {
	l := m.Strict.Take()
	e, ok := m.Region.Get(now, key)
	if !m.Strict.Good(l) {
		m.Strict.Unleased.Add(1)
		return cache.Element{}, false
	}
	return e, ok
}

// needsOwnLoad reports whether a load of the key must be made for its caller alone: one that began
// before that caller asked may have read what is old by now. It is to be asked before a ticket
// is taken.
func (m *Region) needsOwnLoad(key string) bool {
	return m.Strict != nil && (!m.Strict.Good(m.Strict.Take()) || m.Region.Held(key))
}

// flightKey is the key under which callers find each other's loads.
func (m *Region) flightKey(key string, load bool) flightKey {
	k := flightKey{key: key, load: load}
	if m.needsOwnLoad(key) {
		k.unique = m.Strict.uniqueLoads.Add(1)
	}
	k.t = m.Region.Ticket(key)
	return k
}

// Settle waits until no member serves what was removed.
func (s *strictState) Settle(ctx context.Context) error {
	for _, m := range s.leases {
		if err := m.Settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// HoldKey keeps a key out of every memory until release is called, if the region is strict.
func (m *Region) HoldKey(ctx context.Context, key string) (release func(), err error) {
	if m.Strict == nil {
		return func() {}, nil
	}
	m.Region.Hold(m.Process.Now(), key)
	undo := []func(){func() { m.Region.Release(m.Process.Now(), key) }}
	release = func() {
		for _, peers := range m.Strict.leases { // a member that gets a lease from now on has applied the removal before
			peers.Fence()
		}
		for _, f := range undo {
			f()
		}
	}
	for _, peers := range m.Strict.leases {
		r, err := peers.Hold(ctx, m.Region.Name(), key)
		if err != nil {
			release()
			return nil, err
		}
		undo = append(undo, r)
	}
	return release, nil
}

// Left returns for how long memory may be served if no lease is renewed.
func (s *strictState) Left() time.Duration {
	age := time.Since(s.started)
	return min(max(time.Duration(s.Take()), age)-age, lease.MaxLease)
}
