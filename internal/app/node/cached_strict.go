// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/lease"
)

// strict is what a region with Strict=true has besides: its memory is served only under leases
// from all members of its endpoints, and a removal returns when no member serves what was
// removed any more.
type strict struct {
	started time.Time // of the node; leases are counted from it
	leases  []*lease.Leases

	unleased atomic.Uint64 // gets that found no lease
	alone    atomic.Uint64 // numbers the loads that no other caller may join
}

// strictOf returns the strict of a region that is about to be made, nil if it
// has none.
func strictOf(n *process, c *ccf.Region, mode coherence.Mode, endpoints []*regionPeers) (*strict, error) {
	if !c.Strict {
		return nil, nil
	}
	if mode.Replicated() {
		return nil, fmt.Errorf("region %s: Strict=true, but it is replicated, and no lease covers the peers' copies: "+
			"set IsLateral=false in its elementattributes, or remove Strict", c.Name)
	}
	s := &strict{started: n.started}
	for _, e := range endpoints {
		s.leases = append(s.leases, e.leases)
		if !e.net.c.Receive {
			n.log.Warn("a strict region is never served from memory here: with Receive=false no removal would arrive", "region", c.Name, "endpoint", e.net.name)
		}
	}
	return s, nil
}

// A leaseEnd says till when memory may be served: ns since the node's start.
type leaseEnd int64

// take is to be called before memory is read.
func (s *strict) take() leaseEnd {
	l := leaseEnd(math.MaxInt64)
	for _, m := range s.leases {
		l = min(l, leaseEnd(m.Until()))
	}
	return l
}

// good is to be called after memory was read: the process may have been
// stopped in between for any time, and a lease that came since says nothing of
// what was read before.
func (s *strict) good(l leaseEnd) bool {
	return leaseEnd(time.Since(s.started)) < l
}

// strictGet is Get of a strict region.
func (m *cacheEngine) strictGet(now int64, key string) (cache.Element, bool) {
	l := m.strict.take()
	e, ok := m.Region.Get(now, key)
	if !m.strict.good(l) {
		m.strict.unleased.Add(1)
		return cache.Element{}, false
	}
	return e, ok
}

// alone reports whether a load of the key must be made for its caller alone: one that began
// before that caller asked may have read what is old by now. It is to be asked before a ticket
// is taken.
func (m *cacheEngine) alone(key string) bool {
	return m.strict != nil && (!m.strict.good(m.strict.take()) || m.Region.Held(key))
}

// flightKey is the key under which callers find each other's loads.
func (m *cacheEngine) flightKey(key string, load bool) flightKey {
	k := flightKey{key: key, load: load}
	if m.alone(key) {
		k.alone = m.strict.alone.Add(1)
	}
	k.t = m.Region.Ticket(key)
	return k
}

// settle waits until no member serves what was removed.
func (s *strict) settle(ctx context.Context) error {
	for _, m := range s.leases {
		if err := m.Settle(ctx); err != nil {
			return err
		}
	}
	return nil
}

// hold keeps a key out of every memory until release is called, if the region is strict.
func (m *cacheEngine) hold(ctx context.Context, key string) (release func(), err error) {
	if m.strict == nil {
		return func() {}, nil
	}
	m.Region.Hold(m.n.now(), key)
	undo := []func(){func() { m.Region.Release(m.n.now(), key) }}
	release = func() {
		for _, peers := range m.strict.leases { // a member that gets a lease from now on has applied the removal before
			peers.Fence()
		}
		for _, f := range undo {
			f()
		}
	}
	for _, peers := range m.strict.leases {
		r, err := peers.Hold(ctx, m.Region.Name(), key)
		if err != nil {
			release()
			return nil, err
		}
		undo = append(undo, r)
	}
	return release, nil
}

// left returns for how long memory may be served if no lease is renewed.
func (s *strict) left() time.Duration {
	age := time.Since(s.started)
	return min(max(time.Duration(s.take()), age)-age, lease.MaxLease)
}
