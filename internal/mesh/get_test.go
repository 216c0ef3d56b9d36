// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/converge"
	"lateral/internal/testutil/memnet"
)

// Two nodes that dial each other have two connections, one of which replaces the other. A get
// at any moment in between is answered.
func TestAskedDuringSwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 50 * time.Millisecond
		n := memnet.New()
		a := newStation(t, n, 1, 1, func(c *Config) { c.DialGrace = 1 })
		b := newStation(t, n, 2, 2, func(c *Config) { c.DialGrace = 1 })
		n.SetDelay(at(1), at(2), delay)
		n.SetDelay(at(2), at(1), delay)
		b.put(b.state, "k", "v")
		b.knows(a)
		a.run()
		b.run()
		time.Sleep(5 * delay / 2) // b's hello is on its way
		a.knows(b)                // and the smaller id's link is the one that stays
		until(t, 8*delay, "a link", func() bool { return len(a.roster.Linked()) > 0 })
		var all sync.WaitGroup
		for range 8 * delay / time.Millisecond {
			all.Go(func() {
				began := time.Now()
				if _, known, _ := a.Newest(t.Context(), "State", "k"); !known {
					t.Errorf("the get at %v finds nothing", began)
				}
			})
			time.Sleep(time.Millisecond)
		}
		all.Wait()
		a.close()
		b.close()
	})
}

// A node answers gets for an invalidated region only while there is no member that it was
// never linked with, and for a replicated region always.
func TestAnswersOfTheApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		b.put(b.user, "k", "v")
		b.put(b.state, "k", "v")
		asks := func(region string) bool {
			_, found, err := a.Fetch(t.Context(), region, "k")
			if err != nil {
				t.Fatal(err)
			}
			return found
		}
		if !asks("User") || !asks("State") {
			t.Fatal("not answered at all")
		}
		b.frontier.Reckons(a.id, []converge.Member{{ID: a.id}, {ID: b.id}, {ID: 9, Receives: true}})
		time.Sleep(2 * b.c.Heartbeat)
		if asks("User") || !asks("State") {
			t.Errorf("with a member never linked: invalidated %v, replicated %v", asks("User"), asks("State"))
		}
		b.frontier.Died(9)
		time.Sleep(2 * b.c.Heartbeat)
		if !asks("User") {
			t.Error("not answered when it is gone")
		}
		a.close()
		b.close()
	})
}
