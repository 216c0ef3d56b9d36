// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// Two nodes that dial each other briefly have two connections, until one replaces the other. A get
// must succeed at any moment during that switch.
func TestGetDuringSimultaneousDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 50 * time.Millisecond
		n := memnet.New()
		a := newStation(t, n, 1, 1, func(c *mesh.Config) { c.DialGrace = 1 })
		b := newStation(t, n, 2, 2, func(c *mesh.Config) { c.DialGrace = 1 })
		n.SetDelay(meshtest.At(1), meshtest.At(2), delay)
		n.SetDelay(meshtest.At(2), meshtest.At(1), delay)
		b.Put(b.State, "k", "v")
		b.Knows(a)
		a.Start()
		b.Start()
		time.Sleep(5 * delay / 2) // b's hello is on its way
		a.Knows(b)                // a dials too, and its link wins because a has the smaller id
		meshtest.Until(t, 8*delay, "a link", func() bool { return len(a.MemberList().Linked()) > 0 })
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
		a.Stop()
		b.Stop()
	})
}

// A node answers gets for a region in invalidate mode only if it has been connected to every
// member, since it may otherwise have missed a removal. Replicated regions have no such
// restriction.
func TestGetsWhileAMemberWasNeverLinked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		b.Put(b.User, "k", "v")
		b.Put(b.State, "k", "v")
		asks := func(region string) bool {
			_, found, err := a.Fetch(t.Context(), region, "k")
			if err != nil {
				t.Fatal(err)
			}
			return found
		}
		if !asks("User") || !asks("State") {
			t.Fatal("a get missed although all members are linked")
		}
		b.Frontier().SetMembersOf(a.ID(), []converge.Member{{ID: a.ID()}, {ID: b.ID()}, {ID: 9, Receives: true}})
		time.Sleep(2 * b.Config().Heartbeat)
		if asks("User") || !asks("State") {
			t.Errorf("with a member never linked: invalidated %v, replicated %v; want false and true", asks("User"), asks("State"))
		}
		b.Frontier().Died(9)
		time.Sleep(2 * b.Config().Heartbeat)
		if !asks("User") {
			t.Error("the get still misses after the unlinked member has exited")
		}
		a.Stop()
		b.Stop()
	})
}

// A get asks all peers at once. A miss everywhere costs one round trip, a lost peer counts as
// a miss, and a peer that does not answer costs GetTimeout.
func TestFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		const trip = 20 * time.Millisecond
		n.SetDelay(meshtest.At(1), meshtest.At(2), trip/2)
		n.SetDelay(meshtest.At(2), meshtest.At(1), trip/2)
		attr := cache.DefaultAttributes
		attr.Eternal, attr.MaxLife = false, time.Minute
		b.User.Held["k"] = cache.Element{Key: "k", Value: cache.Value{Bytes: "v"}, Attr: &attr, Stamp: cache.Stamp{Time: 5 << 16, Node: 77}, Accessed: 9}
		fetch := func(key string) (cache.Element, bool, time.Duration) {
			began := time.Now()
			e, ok, err := a.Fetch(t.Context(), "User", key)
			if err != nil {
				t.Error(err)
			}
			return e, ok, time.Since(began)
		}
		if e, ok, took := fetch("k"); !ok || e.Value.Bytes != "v" || *e.Attr != attr || e.Stamp != (cache.Stamp{Time: 5 << 16, Node: 77}) || e.Accessed != 9 || took != trip {
			t.Errorf("Fetch = %+v, %v, %v; want the peer's element after one round trip", e, ok, took)
		}
		if _, ok, took := fetch("none"); ok || took != trip {
			t.Errorf("Fetch of a missing key = %v after %v, want a miss after one round trip", ok, took)
		}
		// This peer replies with the wrong key, repeats its replies, and sends unrequested replies.
		c := meshtest.Greet(t, n, 3, a)
		go func() {
			for {
				ft, p, err := c.Next()
				if err != nil {
					return
				}
				if ft == frameGet {
					e := changelog.Append(nil, &cache.Change{Op: cache.Put, Element: cache.Element{Key: "other", Attr: &attr, Stamp: cache.Stamp{Time: 1, Node: 1}}}, 0, 0)
					for range 3 {
						c.Write(meshtest.Frame(frameReply, p[:8], e))
					}
					c.Write(meshtest.Frame(frameReply, meshtest.Most, e))
				}
			}
		}()
		synctest.Wait()
		if _, ok, took := fetch("none"); ok || took != trip {
			t.Errorf("Fetch with invalid replies = %v after %v, want a miss after one round trip", ok, took)
		}
		c.Close()
		synctest.Wait()
		mute := meshtest.Greet(t, n, 4, a)
		if _, ok, took := fetch("none"); ok || took != time.Second {
			t.Errorf("a peer without an answer: %v after %v, want a miss after 1s", ok, took)
		}
		time.AfterFunc(300*time.Millisecond, func() { mute.Close() })
		if _, ok, took := fetch("none"); ok || took != 300*time.Millisecond {
			t.Errorf("a lost peer: %v after %v, want a miss after 300ms", ok, took)
		}
		synctest.Wait() // Fetch returns before the closed link has been cleaned up
		// Newest repeats its request on the next link if the first link closes, because the two
		// ends do not decide at the same moment which of two links survives.
		first := meshtest.Greet(t, n, 5, a)
		time.AfterFunc(100*time.Millisecond, func() { first.Close() })
		second := make(chan net.Conn, 1)
		time.AfterFunc(200*time.Millisecond, func() {
			c := meshtest.Greet(t, n, 5, a)
			second <- c
			for {
				ft, p, err := c.Next()
				if err != nil {
					return
				}
				if ft == frameGet {
					c.Write(meshtest.Frame(frameReply, p[:8], changelog.Append(nil, &cache.Change{Op: cache.Put, Element: cache.Element{Key: "s", Attr: &attr, Stamp: cache.Stamp{Time: 1, Node: 1}}}, 0, 0)))
				}
			}
		})
		if e, known, silent := a.Newest(t.Context(), "User", "s"); !known || e.Key != "s" || silent != 0 {
			t.Errorf("Newest across a reconnect = %+v, %v, %d missing answers; want the key s and none missing", e, known, silent)
		}
		(<-second).Close()
		if kept := a.requests.Len(); kept != 0 {
			t.Errorf("%d requests are kept", kept)
		}
		a.Stop()
		b.Stop()
	})
}

// A get does not wait for its timeout when its link is replaced.
func TestFetchDuringSwap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, b := two(t, n)
		c := meshtest.Greet(t, n, 3, a) // never answers
		took := make(chan time.Duration)
		go func() {
			began := time.Now()
			a.Fetch(t.Context(), "User", "none")
			took <- time.Since(began)
		}()
		time.Sleep(100 * time.Millisecond)
		again := meshtest.Greet(t, n, 3, a, func(h *meshtest.Hello) { h.Dial = 2 })
		if d := <-took; d >= time.Second {
			t.Errorf("waited %v for a link that was replaced", d)
		}
		c.Close()
		again.Close()
		a.Stop()
		b.Stop()
	})
}
