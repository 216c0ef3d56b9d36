// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/testutil/memnet"
)

// two starts two linked stations.
func two(t *testing.T, n *memnet.Net, edit ...func(*Config)) (a, b *station) {
	t.Helper()
	a, b = newStation(t, n, 1, 1, edit...), newStation(t, n, 2, 2, edit...)
	a.knows(b)
	b.knows(a)
	a.run()
	b.run()
	settled(t, time.Second, a, b)
	return a, b
}

func until(t *testing.T, most time.Duration, what string, ok func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	for {
		synctest.Wait()
		if ok() {
			return time.Since(began)
		}
		if time.Since(began) > most {
			t.Fatalf("timed out after %v waiting for: %s", most, what)
		}
		time.Sleep(time.Millisecond)
	}
}

func puts(from, to int) (want []string) {
	for i := from; i < to; i++ {
		want = append(want, fmt.Sprint("put k", i))
	}
	return want
}

func smallLog(c *Config) { setLog(c, 64<<10) }
func bigLog(c *Config)   { setLog(c, 4<<20) }

// A killed peer is noticed at once. A partition is noticed through LinkTimeout, whichever direction
// is blocked.
func TestLossIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		for name, cut := range map[string]func(){
			"there": func() { n.Block(at(1), at(2)) },
			"back":  func() { n.Block(at(2), at(1)) },
			"both":  func() { n.Partition(at(1), at(2)) },
		} {
			cut()
			// the side that still receives notices when the other closes the link
			took := until(t, 11*time.Second, "noticed", func() bool { return a.memberList.ensure(2).Link() == nil && b.memberList.ensure(1).Link() == nil })
			first := a.memberList.ensure(2).Link() == nil || b.memberList.ensure(1).Link() == nil
			if took > 5*time.Second && name == "both" || !first {
				t.Errorf("%s: noticed after %v, want at most 5s", name, took)
			}
			n.HealAll()
			t.Logf("%s: noticed after %v, linked after %v", name, took, settled(t, 4*time.Second, a, b))
			time.Sleep(6 * time.Second)
			checkOneLinkPerPair(t, n, a, b)
		}
		b.kill()
		if took := until(t, time.Second, "noticed", func() bool { return a.memberList.ensure(2).Link() == nil }); took > 0 {
			t.Errorf("a killed process was noticed after %v, want at once", took)
		}
		b.close()
		a.close()
	})
}

// A change is sent to each peer once, and received changes are not forwarded.
func TestNoEcho(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var all []*station
		for i := range 4 {
			all = append(all, newStation(t, n, i+1, cache.NodeID(i+1)))
		}
		for _, s := range all {
			s.knows(all...)
			s.run()
		}
		settled(t, time.Second, all...)
		time.Sleep(100 * time.Millisecond)
		for range 3 {
			all[0].remove(all[0].user, "k")
		}
		synctest.Wait()
		time.Sleep(10 * time.Second)
		for i, s := range all {
			want := 3
			if i == 0 {
				want = 0
			}
			if got := len(s.user.Ops()); got != want || s.c.Log.Next() != 1+uint64(3-want) {
				t.Errorf("%d: %d changes applied, want %d; %d in its log", s.id, got, want, s.c.Log.Next()-1)
			}
		}
		for _, s := range all {
			s.close()
		}
	})
}

// Changes written right before the shutdown arrive, and the peers see a clean shutdown, not a
// loss.
func TestGoodbyeFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		b.user.Held["kept"] = cache.Element{Key: "kept"}
		for i := range 3000 {
			a.put(a.state, fmt.Sprint("k", i), strings.Repeat("v", 200))
		}
		began := time.Now()
		a.close()
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("shutdown took %v, want at most 100ms", took)
		}
		synctest.Wait()
		if got := b.state.OpsFromLog(); !slices.Equal(got, puts(0, 3000)) {
			t.Errorf("%d of 3000 changes arrived", len(got))
		}
		if len(n.Established()) != 0 || b.memberList.ensure(1).Link() != nil {
			t.Errorf("a link remains after shutdown; connections: %v", n.Established())
		}
		if b.user.Gaps != 0 {
			t.Error("a goodbye counts as a loss")
		}
		for _, p := range b.book.Peers() {
			if p.ID == 1 {
				t.Error("a peer that has said goodbye is still in the directory")
			}
		}
		b.close()
	})
}

// Shutdown waits for unresponsive peers in parallel, so several take no longer than one.
func TestGoodbyeIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var all []*station
		for i := range 5 {
			all = append(all, newStation(t, n, i+1, cache.NodeID(i+1)))
		}
		for _, s := range all {
			s.knows(all...)
			s.run()
		}
		settled(t, time.Second, all...)
		for i := 2; i <= 5; i++ {
			n.Partition(at(1), at(i))
		}
		all[0].put(all[0].state, "k", "v")
		began := time.Now()
		all[0].close()
		if took := time.Since(began); took > flushTime+2*goawayTimeout {
			t.Errorf("shutdown took %v, want at most flushTime plus twice goawayTimeout", took)
		}
		n.HealAll()
		for _, s := range all[1:] {
			s.close()
		}
	})
}

// A crashed peer may have had unsent invalidations. Regions in invalidate mode are therefore emptied once when
// discovery drops the peer.
func TestForgottenWithoutGoodbye(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		a.user.Held["stale?"] = cache.Element{Key: "stale?"}
		b.kill()
		b.close()
		time.Sleep(2 * time.Second)
		if a.user.Gaps != 0 {
			t.Error("the region was emptied before discovery dropped the peer")
		}
		a.book.forget(2)
		synctest.Wait()
		if a.user.Gaps != 1 || len(a.user.Held) != 0 {
			t.Errorf("the region was emptied %d times, want once and no elements left", a.user.Gaps)
		}
		a.book.poke()
		synctest.Wait()
		if a.user.Gaps != 1 {
			t.Error("the region was emptied twice for one lost peer")
		}
		kept := func(peers int) {
			t.Helper()
			time.Sleep(2 * keepForgotten)
			a.book.poke()
			synctest.Wait()
			a.dialer.mu.Lock()
			defer a.dialer.mu.Unlock()
			if len(a.memberList.All()) != peers || len(a.dialer.dialLoops) != 0 || len(a.dialer.failures) != 0 {
				t.Errorf("%d peers, %d dial loops and failures %v remain, want only %d peers", len(a.memberList.All()), len(a.dialer.dialLoops), a.dialer.failures, peers)
			}
		}
		kept(1) // the crashed peer is remembered until Forget is called
		if s := a.Silent(); len(s) != 1 || len(a.Forget(s[0].Name)) != 1 {
			t.Errorf("Silent = %+v, want one member that Forget accepts", s)
		}
		kept(0)
		a.close()
	})
}

// Two nodes that forget each other during a partition reconnect through a third node's report of its links,
// even though that report has not changed.
func TestDroppedPeerIsRediscoveredThroughThirdNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var all []*station
		for i := range 3 {
			all = append(all, newStation(t, n, i+1, cache.NodeID(i+1)))
		}
		a, b, c := all[0], all[1], all[2]
		a.knows(b)
		c.knows(b) // as from TcpServers: a and c learn of each other from b
		for _, s := range all {
			s.run()
		}
		settled(t, time.Second, all...)
		n.Partition(at(1), at(3))
		until(t, 10*time.Second, "noticed", func() bool { return a.memberList.ensure(3).Link() == nil && c.memberList.ensure(1).Link() == nil })
		a.book.forget(3)
		c.book.forget(1)
		time.Sleep(time.Second)
		n.HealAll()
		t.Logf("linked after %v", settled(t, 2*directoryRefreshInterval, all...))
		for _, s := range all {
			s.close()
		}
	})
}

// The link between two of three nodes is cut: each node knows which link is missing and why.
func TestPartialPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		var all []*station
		for i := range 3 {
			all = append(all, newStation(t, n, i+1, cache.NodeID(i+1)))
		}
		for _, s := range all {
			s.knows(all...)
			s.run()
		}
		settled(t, time.Second, all...)
		time.Sleep(time.Second)
		for _, s := range all {
			if v := health.Mesh(status(s)); !v.Complete || v.Expected != 3 {
				t.Errorf("node %d before the partition: %+v, want a complete mesh of 3 links", s.id, v)
			}
		}
		n.Partition(at(1), at(3))
		time.Sleep(15 * time.Second)
		for _, s := range all {
			v := health.Mesh(status(s))
			if v.Complete || v.Present != 2 || len(v.Missing) != 1 || v.Missing[0].From.Host+v.Missing[0].To.Host != "h1h3" ||
				!strings.Contains(v.Missing[0].Reason, "does not answer") {
				t.Errorf("node %d: %+v, want only the link h1-h3 missing, with a reason", s.id, v)
			}
		}
		n.HealAll()
		settled(t, 5*time.Second, all...)
		time.Sleep(time.Second)
		for _, s := range all {
			if v := health.Mesh(status(s)); !v.Complete {
				t.Errorf("node %d after the partition: %+v, want a complete mesh", s.id, v)
			}
			if d := s.Mesh.Status().Matrix; len(d) != 3 || len(d[0].Down)+len(d[1].Down)+len(d[2].Down) != 0 {
				t.Errorf("%d after: old reasons are kept: %+v", s.id, d)
			}
		}
	})
}

// After a long partition heals, the link is restored within 1.5 times maxReconnectBackoff, even if only one
// side dials.
func TestHealIsNoticed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2)
		b.book.closed = true // only one of the two dials
		a.knows(b)
		a.run()
		b.run()
		settled(t, time.Second, a, b)
		for i := range 20 {
			n.Partition(at(1), at(2))
			until(t, 10*time.Second, "cut", func() bool { return !a.book.linked(2) && !b.book.linked(1) })
			time.Sleep(time.Minute + time.Duration(i)*137*time.Millisecond)
			n.HealAll()
			until(t, 3*maxReconnectBackoff/2, "linked again", func() bool { return a.book.linked(2) && b.book.linked(1) })
		}
	})
}

// status returns the status of a node with this one endpoint.
func status(s *station) cache.Status {
	e := s.Mesh.Status()
	for i := range e.Members { // the fake directory has no host names
		e.Members[i].Host = "h" + e.Members[i].ID[15:]
	}
	return cache.Status{Endpoints: []cache.EndpointStatus{e}}
}
