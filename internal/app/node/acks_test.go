// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
)

// sessions returns the SessionCache region of the named node.
func (c *services) sessions(name string) *lateral.Region[string] {
	c.T.Helper()
	r, err := lateral.In(c.nodes[name], "SessionCache", lateral.Text)
	if err != nil {
		c.T.Fatal(err)
	}
	return r
}

// An acknowledged put is stored on the requested number of peers and survives a crash of its writer.
// With too few peers the put fails, immediately or after AckTimeout.
//
//ci:race
func TestAcks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		c.edit = func(_, text string) string {
			return text + "\njcs.region.SessionCache.cacheattributes.Acks=1\n"
		}
		ctx := context.Background()
		c.start("1/groupware")
		s := c.sessions("1/groupware")
		c.ready()
		began := time.Now()
		if err := s.Put(ctx, "alone", "x"); !errors.Is(err, cache.ErrNotReplicated) || time.Since(began) != 0 {
			t.Fatalf("Put without peers = %v after %v, want ErrNotReplicated immediately", err, time.Since(began))
		}
		if v, ok, _ := s.Get(ctx, "alone"); !ok || v != "x" {
			t.Fatal("an unreplicated put is missing from the local node")
		}
		if err := s.PutAcks(ctx, "alone", "x", cache.AllAcks); !errors.Is(err, cache.ErrNotReplicated) {
			t.Fatalf("AllAcks without peers = %v, want ErrNotReplicated", err)
		}
		if err := s.PutAcks(ctx, "alone", "x", cache.LinkedAcks); err != nil {
			t.Fatalf("LinkedAcks without peers = %v, want nil", err)
		}
		c.start("2/groupware")
		c.start("3/groupware")
		c.wait(3)
		for i := range 100 {
			key := string(rune('a' + i%26))
			if err := s.Put(ctx, key, "acked"); err != nil {
				t.Fatal(err)
			}
			if c.get("2/groupware", "SessionCache", key) != "acked" && c.get("3/groupware", "SessionCache", key) != "acked" {
				t.Fatalf("put %d returned before any peer held it", i)
			}
		}
		for _, acks := range []cache.Acks{cache.AllAcks, cache.LinkedAcks} {
			if err := s.PutAcks(ctx, "everywhere", acks.String(), acks); err != nil {
				t.Fatal(err)
			}
			for _, n := range []string{"2/groupware", "3/groupware"} {
				if got := c.get(n, "SessionCache", "everywhere"); got != acks.String() {
					t.Fatalf("acknowledged by %s, and %s holds %q", acks, n, got)
				}
			}
		}
		if err := s.PutAcks(ctx, "three", "v", 3); !errors.Is(err, cache.ErrNotReplicated) {
			t.Fatalf("3 acknowledgements of 2 peers: %v, want ErrNotReplicated", err)
		}
		c.Net.Partition(hostAddr(1), hostAddr(2))
		began = time.Now()
		if err := s.PutAcks(ctx, "cut", "v", 2); !errors.Is(err, cache.ErrNotReplicated) || time.Since(began) != 250*time.Millisecond {
			t.Fatalf("a peer that cannot be reached: %v after %v, want ErrNotReplicated after 250ms", err, time.Since(began))
		}
		began = time.Now()
		if err := s.PutAcks(ctx, "cut", "v", cache.LinkedAcks); err != nil || time.Since(began) != 250*time.Millisecond {
			t.Fatalf("LinkedAcks with an unresponsive peer = %v after %v, want nil after 250ms", err, time.Since(began))
		}
		if err := s.PutAcks(ctx, "last", "words", 1); err != nil {
			t.Fatal(err)
		}
		c.procs["1/groupware"].Edge.Die()
		synctest.Wait()
		if c.get("3/groupware", "SessionCache", "last") != "words" {
			t.Fatal("an acknowledged put did not survive its writer")
		}
		c.Net.HealAll()
		c.close()
	})
}

// Acks work in an undeclared region, because peers announce the regions that they create.
func TestAcksOfNewRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServices(t)
		c.edit = func(_, text string) string {
			return text + "\njcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false\n"
		}
		c.start("1/groupware")
		c.start("2/groupware")
		c.wait(2)
		put := func(name string, acks cache.Acks) error {
			_, err := c.nodes[name].Do(context.Background(), cache.Command{Op: cache.Put, Region: "Made", Key: "k", Value: cache.Value{Bytes: "v"}, Acks: acks})
			return err
		}
		if err := put("1/groupware", cache.NoAcks); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // the peer creates and announces the region
		if err := put("1/groupware", 1); err != nil {
			t.Fatal(err)
		}
		c.close()
	})
}

// A caller that asks for acknowledgements gets an error from a region that cannot give them.
func TestAcksThatCannotBeGiven(t *testing.T) {
	for mode, accepted := range map[string][]cache.Acks{
		"Mode=local":            {cache.RegionAcks, cache.NoAcks, cache.LinkedAcks},
		"Mode=invalidate":       {cache.RegionAcks, cache.NoAcks, cache.LinkedAcks},
		"Mode=ordered":          {cache.RegionAcks, cache.NoAcks, cache.LinkedAcks},
		"Mode=exact Founders=1": {cache.RegionAcks, cache.NoAcks, cache.LinkedAcks},
	} {
		inBubble(t, func(c *services) {
			c.run("1/web", regionLines(mode))
			for _, op := range []cache.Op{cache.Put, cache.Remove} {
				for _, acks := range []cache.Acks{cache.RegionAcks, cache.NoAcks, cache.LinkedAcks, cache.AllAcks, 1} {
					var want error
					if !slices.Contains(accepted, acks) {
						want = cache.ErrNotReplicated
					}
					_, err := c.nodes["1/web"].Do(c.T.Context(), cache.Command{Op: op, Region: "R", Key: "k", Acks: acks})
					if !errors.Is(err, want) {
						t.Errorf("%s, %s with acks %q: %v, want %v", mode, op, acks, err, want)
					}
				}
			}
		})
	}
}
