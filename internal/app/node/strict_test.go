// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
)

// lease is the lease duration of a strict region. waits is the longest that a removal can wait,
// including a margin for clock drift.
const (
	lease = 2 * time.Second
	waits = lease + lease/50
)

// strictly starts nodes with a strict region Inv, caches k on each, and waits until they hold leases.
func strictly(c *services, nodes int, more ...string) {
	c.T.Helper()
	for i := 1; i <= nodes; i++ {
		c.own(i, append([]string{attribute("Inv", "Strict=true")}, more...)...)
	}
	c.within(time.Second, nodes)
	for name := range c.nodes {
		c.local(name, "Inv", "k", "old")
	}
	c.expect("1", "Inv", "k", "") // nothing is served during the first lease period
	time.Sleep(lease + lease/4)   // leases are requested every quarter period
	for name := range c.nodes {
		c.expect(name, "Inv", "k", "old")
	}
}

// removal removes k from Inv on the named node, and returns how long that took.
func (c *services) removal(name string) time.Duration {
	c.T.Helper()
	began := time.Now()
	c.remove(name, "Inv", "k")
	return time.Since(began)
}

// Without faults, each of these invalidations in a strict region takes one round trip, and the value is gone from the
// peers when the call returns.
func TestStrictRemoval(t *testing.T) {
	ctx := context.Background()
	for what, remove := range map[string]func(c *services) error{
		"remove": func(c *services) error { return c.in("1", "Inv").Remove(ctx, "p:k") },
		"prefix": func(c *services) error { _, err := c.in("1", "Inv").RemovePrefix(ctx, "p:"); return err },
		"clear":  func(c *services) error { return c.in("1", "Inv").Clear(ctx) },
		"group": func(c *services) error {
			_, err := c.nodes["1"].Do(ctx, cache.Command{Op: cache.RemoveGroup, Region: "Inv", Key: "g"})
			return err
		},
		"replace": func(c *services) error { return c.in("1", "Inv").Replace(ctx, "p:k", "new") },
		"update": func(c *services) error {
			return c.in("1", "Inv").Update(ctx, "p:k", func(context.Context) error { return nil })
		},
	} {
		inBubble(t, func(c *services) {
			strictly(c, 3)
			key := "p:k"
			if what == "group" {
				key = cache.GroupKey("g", "k")
			}
			const trip = 30 * time.Millisecond
			for _, i := range []int{2, 3} {
				c.local(fmt.Sprint(i), "Inv", key, "old")
				c.Net.SetDelay(hostAddr(1), hostAddr(i), trip/3)
				c.Net.SetDelay(hostAddr(i), hostAddr(1), 2*trip/3)
			}
			began := time.Now()
			if err := remove(c); err != nil {
				t.Errorf("%s: %v", what, err)
			}
			if took := time.Since(began); took != trip {
				t.Errorf("%s took %v, want one round trip", what, took)
			}
			c.expect("2", "Inv", key, "")
			c.expect("3", "Inv", key, "")
			c.expect("3", "Inv", "k", map[bool]string{false: "old"}[what == "clear"])
		})
	}
}

// During a one-way or two-way partition, a strict removal returns by the time the lease expires. The
// partitioned node then serves nothing from memory until it reconnects.
func TestStrictCut(t *testing.T) {
	for how, cut := range map[string]func(c *services){
		"both":  func(c *services) { c.Net.Partition(hostAddr(1), hostAddr(2)) },
		"there": func(c *services) { c.Net.Block(hostAddr(1), hostAddr(2)) },
		"back":  func(c *services) { c.Net.Block(hostAddr(2), hostAddr(1)) },
	} {
		inBubble(t, func(c *services) {
			strictly(c, 3)
			cut(c)
			c.expect("2", "Inv", "k", "old")
			removed := make(chan time.Duration)
			go func() { removed <- c.removal("1") }()
			var took time.Duration
			for took == 0 { // keep reading on node 2 until the removal returns
				select {
				case took = <-removed:
				default:
					c.get("2", "Inv", "k")
					time.Sleep(time.Millisecond)
				}
			}
			if took > waits || how != "back" && took < lease/2 {
				t.Errorf("%s: the removal took %v", how, took)
			}
			for range 20_000 { // 20 s covers the link timeout and failed redials
				if got := c.get("2", "Inv", "k"); got != "" {
					t.Fatalf("%s: 2 serves %q after the removal has returned", how, got)
				}
				time.Sleep(time.Millisecond)
			}
			c.expect("3", "Inv", "k", "")
			d := &database{}
			for range 2 {
				c.load("2", "Inv", "k", d, "0")
				c.load("3", "Inv", "x", d, "0") // node 3 has all its links and leases, so it loads only once
			}
			if n := d.loads.Load(); n != 2+1 {
				t.Errorf("%s: %d loads, want 3", how, n)
			}
			if st := c.region("2", "Inv"); st.Stats.Unleased == 0 || !st.Strict || st.Lease != 0 {
				t.Errorf("region = %+v, want strict with unleased reads and no lease", st)
			}
			for _, l := range c.nodes["2"].Status().Endpoints[0].Leases {
				if l.Host == "h1" && (l.Held != 0 || l.Granted != 0 || l.Why == "") || l.Host == "h3" && (l.Held == 0 || l.Granted == 0 || l.Why != "") {
					t.Errorf("lease = %+v, want leases with h3 and none with h1", l)
				}
			}
			c.Net.HealAll()
			c.within(5*time.Second, 3)
			time.Sleep(settle)
			c.expect("2", "Inv", "k", "")
			c.load("2", "Inv", "k", d, "0")
			c.expect("2", "Inv", "k", "0")
			if took := c.removal("1"); took != 0 {
				t.Errorf("%s: healed, and the removal takes %v", how, took)
			}
		})
	}
}

// never reads k on the named node every millisecond for the given duration, and fails the test on any hit.
func (c *services) never(name string, most time.Duration) {
	c.T.Helper()
	for began := time.Now(); time.Since(began) < most; time.Sleep(time.Millisecond) {
		if got := c.get(name, "Inv", "k"); got != "" {
			c.T.Fatalf("%s serves %q %v after the removal has returned", name, got, time.Since(began))
		}
	}
}

// A read lease runs from the time of its request, so a delayed grant cannot let a node serve a removed key.
func TestStrictSlowAnswer(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		c.Net.SetDelay(hostAddr(1), hostAddr(2), lease-100*time.Millisecond)
		time.Sleep(2 * lease)
		c.Net.SetDelay(hostAddr(1), hostAddr(2), 2*lease)
		if took := c.removal("1"); took > waits {
			t.Errorf("the removal took %v", took)
		}
		c.never("2", 2*lease)
	})
}

// A lease granted while a link has a backlog must not let the peer serve a key whose removal is still
// in that backlog.
func TestStrictBacklog(t *testing.T) {
	for _, update := range []bool{false, true} {
		inBubble(t, func(c *services) {
			strictly(c, 2)
			c.Net.SetDelay(hostAddr(1), hostAddr(2), 20*time.Millisecond)
			c.Net.Block(hostAddr(1), hostAddr(2))
			for i := range 800 {
				c.put("1", "Rep", fmt.Sprint("k", i), strings.Repeat("v", 10_000))
			}
			began, err := time.Now(), error(nil)
			if update {
				err = c.in("1", "Inv").Update(c.T.Context(), "k", func(context.Context) error { return nil })
			} else {
				err = c.in("1", "Inv").Remove(c.T.Context(), "k")
			}
			if took := time.Since(began); took > waits || err != nil {
				t.Errorf("the removal took %v: %v", took, err)
			}
			c.Net.HealAll()
			c.never("2", time.Second)
			c.local("2", "Inv", "k", "new")
			c.expect("2", "Inv", "k", "new")
		})
	}
}

// During a strict Update, no node caches the key or shares a load of it. So after one reader has seen
// the new value, no reader sees the old value.
func TestStrictUpdateHolds(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		d, p := &database{}, &database{}
		for _, key := range []string{"k", "p:1"} {
			c.local("1", "Inv", key, "old")
			c.local("2", "Inv", key, "old")
		}
		for _, key := range []string{"k", "p:"} {
			one := strings.Replace(key, "p:", "p:1", 1)
			update := c.in("1", "Inv").Update
			if one != key {
				update = c.in("1", "Inv").UpdatePrefix
			}
			err := update(c.T.Context(), key, func(context.Context) error {
				d.slow = time.Second
				for _, name := range []string{"1", "2"} {
					go c.load(name, "Inv", one, d, "0") // reads the source before the commit
				}
				synctest.Wait()
				d.commit(c.T.Context())
				synctest.Wait()
				d.slow = 0
				for _, name := range []string{"1", "2"} {
					c.load(name, "Inv", one, d, "1")
				}
				time.Sleep(time.Second)
				for _, name := range []string{"1", "2"} {
					c.expect(name, "Inv", one, "")
					c.load(name, "Inv", "other", p, "0")
					c.expect(name, "Inv", "other", "0")
				}
				return nil
			})
			if err != nil {
				t.Error(err)
			}
			synctest.Wait()
			c.load("1", "Inv", one, d, "1")
			c.load("2", "Inv", one, d, "1")
			c.expect("2", "Inv", one, "1")
			d.value.Store(0)
		}
		// After a failed commit, the key can be cached again immediately.
		before := c.nodes["1"].Status().Endpoints[0].Log.Next
		if err := c.in("1", "Inv").Update(c.T.Context(), "z", func(context.Context) error { return cache.ErrKey }); !errors.Is(err, cache.ErrKey) {
			t.Errorf("error = %v, want ErrKey", err)
		}
		synctest.Wait()
		c.load("2", "Inv", "z", p, "0")
		c.expect("2", "Inv", "z", "0")
		if after := c.nodes["1"].Status().Endpoints[0].Log.Next; after != before {
			t.Error("a failed commit logged a removal")
		}
	})
}

// Close waits one second for a running Update. If the update takes longer, peers treat the node as
// crashed and stop serving from memory.
func TestStrictCloseDuringUpdate(t *testing.T) {
	for _, slow := range []time.Duration{500 * time.Millisecond, 5 * time.Second} {
		inBubble(t, func(c *services) {
			strictly(c, 2)
			d := &database{}
			updated := make(chan error)
			go func() {
				updated <- c.in("1", "Inv").Update(context.Background(), "k", func(context.Context) error {
					time.Sleep(slow)
					return d.commit(c.T.Context())
				})
			}()
			synctest.Wait()
			stopped := make(chan struct{})
			go func() { c.nodes["1"].Close(); close(stopped) }()
			time.Sleep(100 * time.Millisecond)
			if err := c.in("1", "Inv").Update(c.T.Context(), "other", d.commit); err == nil || d.value.Load() != 0 {
				t.Errorf("Update during Close = %v, want an error and no commit", err)
			}
			for wait := true; wait; {
				before := fmt.Sprint(d.value.Load())
				got, err := c.in("2", "Inv").GetOrLoad(c.T.Context(), "k", d.load)
				if after := fmt.Sprint(d.value.Load()); err != nil || got != before && got != after {
					t.Errorf("%q, %v, want %q or %q", got, err, before, after)
				}
				select {
				case err := <-updated:
					wait = false
					if slow < time.Second && err != nil || slow > time.Second && !errors.Is(err, cache.ErrClosed) {
						t.Errorf("Update lasting %v = %v, want nil below 1s and ErrClosed above", slow, err)
					}
				case <-time.After(time.Millisecond):
				}
			}
			<-stopped
			c.load("2", "Inv", "k", d, "1")
			delete(c.nodes, "1")
			synctest.Wait()
			c.load("2", "Inv", "k", d, "1")
			c.expect("2", "Inv", "k", map[bool]string{true: "1"}[slow < time.Second])
		})
	}
}

// A strict node without leases neither returns values to peers nor fetches values from them.
func TestStrictAnswersNoPeer(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 3, "AllowGet=true", "PutOnlyMode=false")
		c.local("2", "Inv", "at 2", "v")
		c.expect("3", "Inv", "at 2", "v")
		c.local("2", "Inv", "more", "v")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		time.Sleep(waits)
		c.expect("3", "Inv", "more", "")
		c.local("3", "Inv", "at 3", "v")
		c.expect("2", "Inv", "at 3", "")
		rep := do(c, "2", cache.Command{Op: cache.GetMatching, Region: "Inv"})
		if len(rep.Elements) != 0 {
			t.Errorf("GetMatching without a lease = %+v, want no elements", rep)
		}
		rep = do(c, "2", cache.Command{Op: cache.PutIfAbsent, Region: "Inv", Key: "k", Value: cache.Value{Bytes: "new"}})
		if rep.Found {
			t.Errorf("PutIfAbsent without a lease = %+v, want not found", rep)
		}
		c.local("2", "Inv", "k", "old")
		rep = do(c, "2", cache.Command{Op: cache.Put, Region: "Inv", Key: "k", Value: cache.Value{Bytes: "new"}, Seen: &cache.Stamp{}})
		if rep.Conflict {
			t.Errorf("conditional Put without a lease = %+v, want no conflict", rep)
		}
	})
}

// A strict removal through a Store returns immediately. Await then blocks until no node serves the
// key.
func TestStrictStore(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		s, err := databases.OpenStore(node.OfNode(c.nodes["1"]), "Inv")
		if err != nil || !s.Acks() {
			t.Fatal(err)
		}
		const trip = 10 * time.Millisecond
		c.Net.SetDelay(hostAddr(1), hostAddr(2), trip)
		began := time.Now()
		if _, err := s.Do(c.T.Context(), cache.Command{Op: cache.Remove, Key: "k"}); err != nil || time.Since(began) != 0 {
			t.Errorf("Remove = %v after %v, want nil immediately", err, time.Since(began))
		}
		if err := s.AwaitSince(c.T.Context(), 0); err != nil || time.Since(began) != trip {
			t.Errorf("AwaitSince = %v after %v, want nil after one round trip", err, time.Since(began))
		}
		c.expect("2", "Inv", "k", "")
	})
}

// Strict is rejected for replicated regions, because peers would hold values without a lease.
func TestStrictOfReplicated(t *testing.T) {
	text := plain + attribute("Rep", "Strict=true") + "\n"
	cfg, err := ccf.Parse(ccf.Source{Name: "test.ccf", Data: []byte(text)})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		n, err := lateral.Open(t.Context(), lateral.Config{CCF: cfg, Network: c.Net.Host(hostAddr(1)).Edge()})
		if err == nil {
			n.Close()
			t.Fatal("Open accepted a strict replicated region")
		}
		if !strings.Contains(err.Error(), "test.ccf:6") || !strings.Contains(err.Error(), "IsLateral=false") {
			t.Error(err)
		}
	})
}
