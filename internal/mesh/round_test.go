// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"lateral/cache"
	"lateral/internal/sleep"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest/fake"
)

// keep puts an element into a station's region without logging it.
func (s *station) keep(r *fake.Region, key string) {
	r.Lock()
	defer r.Unlock()
	r.KeepLocked(cache.Element{Key: key, Attr: &cache.DefaultAttributes, Stamp: s.clock.Next(time.Now().UnixMilli())})
}

func (s *station) holds(r *fake.Region, key string) bool {
	_, ok := r.Lookup(key)
	return ok
}

// A round that begins after a given moment transfers everything held then in both directions.
// A caller can wait for it even if another round is under way, and both sides may request one.
func TestRound(t *testing.T) {
	for _, both := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := memnet.New()
			a, b := two(t, n)
			n.SetDelay(at(1), at(2), 20*time.Millisecond)
			n.SetDelay(at(2), at(1), 20*time.Millisecond)
			time.Sleep(time.Second)
			pa, pb := a.roster.ensure(2), b.roster.ensure(1)
			pa.Link().RequestRound()
			time.Sleep(30 * time.Millisecond) // under way
			a.keep(a.state, "a")
			b.keep(b.state, "b")
			began, done := pa.syncBegun(), b.roster.ensure(1).syncBegun()
			if pa.syncedSince(began) {
				t.Error("complete before it began")
			}
			pa.Link().RequestRound()
			if both {
				pb.Link().RequestRound()
			}
			until(t, time.Second, "synced", func() bool { return pa.syncedSince(began) && (!both || pb.syncedSince(done)) })
			if !a.holds(a.state, "b") || !b.holds(b.state, "a") {
				t.Error("a complete round, and something is missing")
			}
			if pa.syncedRegion("State") != began+1 || pa.syncedRegion("User") != 0 {
				t.Errorf("regions of the round: %v", pa.rounds.regions)
			}
			if got := pb.heldThrough(); got != a.Logged()+1 {
				t.Errorf("the answerer holds the log before number %d, want %d", got, a.Logged()+1)
			}
			a.close()
			b.close()
		})
	}
}

// A round that is interrupted by the end of its link is repeated on the next link.
func TestRoundSurvivesItsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		time.Sleep(time.Second)
		began := b.roster.ensure(1).syncBegun()
		n.Partition(at(1), at(2))
		a.keep(a.state, "k")
		b.roster.ensure(1).Link().RequestRound()
		until(t, 10*time.Second, "noticed", func() bool { return b.roster.ensure(1).Link() == nil && a.roster.ensure(2).Link() == nil })
		if b.roster.ensure(1).syncedSince(began) || b.roster.ensure(1).syncBegun() != began+1 {
			t.Error("complete without the peer")
		}
		n.HealAll()
		took := until(t, 5*time.Second, "synced", func() bool { return b.roster.ensure(1).syncedSince(began + 1) })
		if !b.holds(b.state, "k") {
			t.Errorf("synced after %v, and nothing is here", took)
		}
		a.close()
		b.close()
	})
}

// A peer that stops answering in the middle of a sync, but is alive, is asked again.
func TestRoundIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a := newStation(t, n, 1, 1)
		a.keep(a.state, "k")
		a.run()
		c, in := greet(t, n, 2, a)
		c.Write(fr(frameChanges, uint64(1)))
		var asked []time.Time
		var ended bool
		began := time.Now()
		alive, stop := context.WithCancel(t.Context())
		defer stop()
		go func() {
			for alive.Err() == nil {
				c.Write(fr(frameBeat, uint64(1), uint64(0), uint64(0)))
				sleep.For(alive, time.Second)
			}
		}()
		p := a.roster.ensure(102)
		for !ended {
			ft, f, err := readFrame(in, nil)
			if err != nil {
				t.Fatal(err)
			}
			sc := newScan(string(f))
			switch ft {
			case frameRoot:
				if asked = append(asked, time.Now()); len(asked) == 1 {
					continue // no answer
				}
				c.Write(fr(frameSame, 1)) // an answer to the first sync, which was abandoned long ago
				synctest.Wait()
				if p.syncedSince(0) {
					t.Error("an answer to a sync that was given up counts")
				}
				c.Write(fr(frameSame, int(sc.Uvarint64())))
			case frameEnd:
				synctest.Wait()
				if p.syncedSince(0) {
					t.Error("complete, and the peer has not said so")
				}
				c.Write(fr(frameEnded, int(sc.Uvarint64())))
				ended = true
			}
		}
		synctest.Wait()
		if len(asked) != 2 || asked[1].Sub(began) > syncPatience+time.Second || !p.syncedSince(1) || p.syncedSince(2) {
			t.Errorf("asked at %v, %+v", asked, p.rounds)
		}
		c.Close()
		a.close()
	})
}

// With a peer that does not receive, a round is complete without a frame. A region that is
// created later is compared by another round.
func TestRoundOfNothingAndOfLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := newStation(t, n, 1, 1), newStation(t, n, 2, 2, func(c *Config) { c.Receive = false })
		c := newStation(t, n, 3, 3)
		late := map[*station]*fake.Region{a: fake.NewRegion("Late", true), c: fake.NewRegion("Late", true)}
		made := map[*station]bool{}
		for _, s := range []*station{a, c} {
			regions := s.c.Regions
			s.c.Regions = func() []Region {
				if made[s] {
					return append(regions(), late[s])
				}
				return regions()
			}
			find := s.c.Region
			s.c.Region = func(name string) (Region, bool) {
				if name == "Late" {
					return late[s], true
				}
				return find(name)
			}
		}
		b.knows(a)
		c.knows(a)
		for _, s := range []*station{a, b, c} {
			s.run()
		}
		settled(t, time.Second, a, b)
		settled(t, time.Second, a, c)
		time.Sleep(time.Second)
		syncs := a.counters.syncs.Load()
		began := a.roster.ensure(2).syncBegun()
		a.roster.ensure(2).Link().RequestRound()
		synctest.Wait()
		if !a.roster.ensure(2).syncedSince(began) || a.counters.syncs.Load() != syncs || b.countersOf()["syncs"] != 0 {
			t.Errorf("%+v, %d syncs", a.roster.ensure(2).rounds, a.counters.syncs.Load()-syncs)
		}
		for i := range 5 {
			c.keep(late[c], fmt.Sprint("k", i))
		}
		made[a] = true
		a.RegionsChanged()
		synctest.Wait()
		if !a.holds(late[a], "k0") || a.roster.ensure(3).syncedRegion("Late") == 0 {
			t.Error("a region made later is not compared")
		}
		for _, s := range []*station{a, b, c} {
			s.close()
		}
	})
}

// A sync requested with a peer that has no link is started when it is linked.
func TestCompareLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		n.Partition(at(1), at(2))
		until(t, time.Minute, "cut off", func() bool { return a.roster.ensure(2).Link() == nil })
		b.keep(b.state, "b")
		a.Compare()
		n.HealAll()
		until(t, 10*time.Second, "compared", func() bool { return a.holds(a.state, "b") })
		a.close()
		b.close()
	})
}

// syncBegun returns the number of the last round that began. A caller passes it to syncedSince
// to wait for a later one.
func (p *Member) syncBegun() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds.begun
}

// syncedSince reports whether a round that began after syncBegun returned n is complete.
func (p *Member) syncedSince(n uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds.done > n
}

// heldThrough returns the number in the peer's log before which this node holds everything,
// according to the peer's own rounds.
func (p *Member) heldThrough() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rounds.through
}
