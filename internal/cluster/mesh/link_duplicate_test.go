// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/memnet"
)

// checkOneLinkPerPair fails unless every pair has exactly one connection, on which both ends agree.
func checkOneLinkPerPair(t *testing.T, n *memnet.Net, stations ...*station) {
	t.Helper()
	if got, want := len(n.Established()), len(stations)*(len(stations)-1)/2; got != want {
		t.Errorf("%d connections, want %d: %v", got, want, n.Established())
	}
	for _, a := range stations {
		for _, b := range stations {
			if a == b {
				continue
			}
			la, lb := a.memberList.ensure(b.id).Link(), b.memberList.ensure(a.id).Link()
			if la == nil || lb == nil || la.conn.LocalAddr().String() != lb.conn.RemoteAddr().String() || la.outbound == lb.outbound {
				t.Errorf("nodes %d and %d do not agree on their link", a.id, b.id)
			}
		}
	}
}

// Whichever sides dial, and at whatever times, one link per pair remains. Delays are random by
// seed, so that hellos cross in every order, and DialGrace is off.
func TestSimultaneousDials(t *testing.T) {
	for seed := range lab.Count[uint64](30, 100) {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			n := memnet.New()
			var all []*station
			for i := 1; i <= 4; i++ {
				s := newStation(t, n, i, cache.NodeID(rnd.Uint64()>>8|1), func(c *Config) {
					c.DialGrace, c.Logger = -1, nil
				})
				for j := 1; j < i; j++ {
					n.SetDelay(at(i), at(j), time.Duration(rnd.IntN(3))*time.Millisecond)
					n.SetDelay(at(j), at(i), time.Duration(rnd.IntN(3))*time.Millisecond)
				}
				all = append(all, s)
			}
			for _, s := range all {
				s.knows(all...)
			}
			for _, s := range all {
				s.run()
			}
			took := settled(t, time.Second, all...)
			time.Sleep(3 * time.Second) // until all pending dials have ended
			settled(t, 0, all...)
			checkOneLinkPerPair(t, n, all...)
			for _, s := range all {
				// the replacement of a link is not an outage
				if trace := fmt.Sprint(s.book.trace); strings.Contains(trace, "false") {
					t.Errorf("the directory of node %d recorded %s, want no link-down event", s.id, trace)
				}
			}
			if t.Failed() {
				t.Fatalf("seed %d, settled after %v", seed, took)
			}
			for _, s := range all {
				s.close()
			}
		})
	}
}

// DialGrace makes one node of each pair wait for the other to dial, so each link takes only one dial.
func TestGraceSavesDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var all []*station
		for i := 1; i <= 4; i++ {
			all = append(all, newStation(t, n, i, cache.NodeID(i)))
		}
		dials := int64(0)
		for _, s := range all {
			s.knows(all...)
			s.run()
		}
		if took := settled(t, time.Second, all...); took > 10*time.Millisecond {
			t.Errorf("settled after %v, want at most 10ms", took)
		}
		for _, s := range all {
			dials += s.counters.dialled.Load()
		}
		for _, s := range all { // close only after counting, because closing a link can cause a dial
			s.close()
		}
		if dials != 6 {
			t.Errorf("%d dials for 6 links, want 6", dials)
		}
	})
}

// A static peer is dialled by address until its id is known, and by id afterwards. The switch must
// keep the link that revealed the id.
func TestStaticAddressIsOneLink(t *testing.T) {
	for seed := range 30 {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a, b := newStation(t, n, 1, cache.NodeID(1+seed%2)), newStation(t, n, 2, cache.NodeID(2-seed%2))
			if a.id == b.id {
				t.Fatalf("both stations have the id %v", a.id)
			}
			a.book.fixed = []Peer{{Addrs: []string{b.addr}, Receive: true}, {Addrs: []string{a.addr}, Receive: true}}
			a.run()
			b.run()
			settled(t, 100*time.Millisecond, a, b)
			since := a.memberList.ensure(b.id).Link().since
			time.Sleep(3 * time.Second)
			settled(t, 0, a, b)
			checkOneLinkPerPair(t, n, a, b)
			if l := a.memberList.ensure(b.id).Link(); !l.since.Equal(since) || a.counters.dialled.Load() != 2 {
				t.Errorf("link up since %v, want %v; %d dials, want 2", l.since, since, a.counters.dialled.Load())
			}
			a.close()
			b.close()
		})
	}
}

// isPreferredLink is a strict order, and both ends of a link compute the same result.
func TestPreferIsSymmetric(t *testing.T) {
	mk := func(own, peer, dial uint64, out bool) *Link {
		l := &Link{outbound: out, ownHello: hello{identity: identity{ID: id(own)}}, peerHello: hello{identity: identity{ID: id(peer)}}}
		if out {
			l.ownHello.Dial = dial
		} else {
			l.peerHello.Dial = dial
		}
		return l
	}
	type dial struct {
		by uint64
		nr uint64
	}
	dials := []dial{{1, 1}, {1, 2}, {2, 1}, {2, 7}}
	for _, x := range dials {
		for _, y := range dials {
			atOne := isPreferredLink(mk(1, 2, x.nr, x.by == 1), mk(1, 2, y.nr, y.by == 1))
			atTwo := isPreferredLink(mk(2, 1, x.nr, x.by == 2), mk(2, 1, y.nr, y.by == 2))
			back := isPreferredLink(mk(1, 2, y.nr, y.by == 1), mk(1, 2, x.nr, x.by == 1))
			if atOne != atTwo || x != y && atOne == back || x == y && atOne {
				t.Errorf("%v over %v: %v at one end, %v at the other, %v reversed", x, y, atOne, atTwo, back)
			}
		}
	}
}

// A duplicate connection that the listener refuses causes no link-up or link-down event on either node.
func TestRefusedDuplicateIsNoLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		a.knows(b)
		a.run()
		b.run()
		settled(t, time.Second, a, b)
		for range 3 {
			if _, err := b.dial(t.Context(), a.addr, a.id, b.dialer.acquirePermit(t.Context())); fmt.Sprint(err) != a.addr+": "+errDuplicate.Error() {
				t.Errorf("dial = %v, want errDuplicate", err)
			}
		}
		time.Sleep(time.Second)
		checkOneLinkPerPair(t, n, a, b)
		if got := fmt.Sprint(a.book.trace, b.book.trace); got != fmt.Sprint([]string{b.id.String() + " true"}, []string{a.id.String() + " true"}) {
			t.Errorf("the directories recorded %s, want one link-up event each", got)
		}
		a.close()
		b.close()
	})
}
