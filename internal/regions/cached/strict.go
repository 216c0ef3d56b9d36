// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/lease"
	"lateral/internal/storage/loads"
)

// strictState is the additional state of a region with Strict=true. Such a region serves from
// memory only while it holds a lease from every member of its endpoints, and a removal returns only
// when no member can serve the removed value any more.
type strictState struct {
	started time.Time // when the node started; lease times are relative to it
	leases  []*lease.Leases

	Unleased    atomic.Uint64 // counts the gets that missed because a lease had expired
	uniqueLoads atomic.Uint64 // counter that gives each unshared load its own flightKey
}

// StrictOf returns the strictState for a region that is being created, or nil if the region is not
// strict.
func StrictOf(n *nodeenv.Process, c *ccf.Region, mode coherence.Mode, endpoints []*Peers) (*strictState, error) {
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

// A leaseEnd is the time until which memory may be served, in nanoseconds since the node started.
type leaseEnd int64

// Take returns when the current leases expire. Call it before reading memory, and pass the result
// to Good afterwards.
func (s *strictState) Take() leaseEnd {
	l := leaseEnd(math.MaxInt64)
	for _, m := range s.leases {
		l = min(l, leaseEnd(m.Until()))
	}
	return l
}

// Good reports whether the leases returned by Take are still valid. Call it after reading memory.
// The process may have been paused for any length of time in between, and a lease granted since
// then does not cover the earlier read.
func (s *strictState) Good(l leaseEnd) bool {
	return leaseEnd(time.Since(s.started)) < l
}

// strictGet reads a key from memory, and reports a miss unless the leases were valid throughout the
// read.
func (m *Region) strictGet(now int64, key string) (cache.Element, bool) {
	l := m.Strict.Take()
	e, ok := m.Region.Get(now, key)
	if !m.Strict.Good(l) {
		m.Strict.Unleased.Add(1)
		return cache.Element{}, false
	}
	return e, ok
}

// needsOwnLoad reports whether a caller must not share a load of key with others. While a lease is
// missing, or an Update holds the key, a load that began earlier may return a stale value. Call it
// before Region.Ticket.
func (m *Region) needsOwnLoad(key string) bool {
	return m.Strict != nil && (!m.Strict.Good(m.Strict.Take()) || m.Region.Held(key))
}

// flightKey returns the key under which concurrent callers share a fetch or load.
func (m *Region) flightKey(key string, load bool) loads.FlightKey {
	k := loads.FlightKey{Key: key, FromSource: load}
	if m.needsOwnLoad(key) {
		k.Unique = m.Strict.uniqueLoads.Add(1)
	}
	k.Ticket = m.Region.Ticket(key)
	return k
}

// Settle waits until no member can serve a value that this node removed before the call.
func (s *strictState) Settle(ctx context.Context) error {
	for _, m := range s.leases {
		if err := m.Settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// HoldKey keeps a key from being cached on any member until release is called. It does nothing
// unless the region is strict.
func (m *Region) HoldKey(ctx context.Context, key string) (release func(), err error) {
	if m.Strict == nil {
		return func() {}, nil
	}
	m.Region.Hold(m.Process.Now(), key)
	undo := []func(){func() { m.Region.Release(m.Process.Now(), key) }}
	release = func() {
		// Before releasing the key, make sure that no member is granted a new lease until it has
		// been sent the removal.
		for _, peers := range m.Strict.leases {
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

// Left returns how much longer memory may be served if no lease is renewed.
func (s *strictState) Left() time.Duration {
	age := time.Since(s.started)
	return min(max(time.Duration(s.Take()), age)-age, lease.MaxLease)
}
