// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// joinBehindPartition partitions strict nodes 1 and 2, then starts node 3, which can reach only node
// 1.
func joinBehindPartition(c *services) {
	c.T.Helper()
	strictly(c, 2)
	c.Net.Partition(hostAddr(1), hostAddr(2))
	c.Net.Partition(hostAddr(3), hostAddr(2))
	time.Sleep(10 * time.Minute) // long enough for discovery to forget node 2
	c.own(3, attribute("Inv", "Strict=true"))
	time.Sleep(settle)
	c.local("3", "Inv", "k", "old")
}

// A joining strict node needs a lease even from a partitioned member that only its peers know, because
// that member may still be removing keys.
func TestStrictJoinerOfAPart(t *testing.T) {
	inBubble(t, func(c *services) {
		joinBehindPartition(c)
		c.removal("2")
		c.never("3", time.Minute)
		var why string
		for _, l := range c.nodes["3"].Status().Endpoints[0].Leases {
			if l.Why != "" {
				why += l.ID + " " + l.Why
			}
		}
		if want := c.nodes["2"].Status().Endpoints[0].ID + " it is known and was never linked, so it may be removing elements"; why != want {
			t.Errorf("no lease because of %q, want %q", why, want)
		}
		c.Net.HealAll()
		c.within(10*time.Second, 3)
		time.Sleep(settle)
		c.local("3", "Inv", "k", "new")
		c.expect("3", "Inv", "k", "new")
	})
}

// After Forget, strict nodes stop waiting for a member. If the member returns, it joins with a new ID.
func TestForget(t *testing.T) {
	inBubble(t, func(c *services) {
		joinBehindPartition(c)
		id := c.nodes["2"].Status().Endpoints[0].ID
		want := map[string]string{"1": "h2/s2.LTCP " + id + " strict", "3": " " + id + " strict"}
		for name, want := range want {
			if got := silent(c, name); got != want {
				t.Errorf("%s: silent are %q, want %q", name, got, want)
			}
		}
		for _, wrong := range []string{"", "h", "h2/s2.", "h2/s2.LTC", "h1/s1.LTCP", "/"} {
			if gone, err := c.nodes["1"].Forget(wrong); !errors.Is(err, cache.ErrNoMember) || gone != nil {
				t.Errorf("forget %q: %v, %v", wrong, gone, err)
			}
		}
		c.local("1", "Inv", "k", "old")
		gone, err := c.nodes["1"].Forget("h2/s2")
		if err != nil || len(gone) != 1 || gone[0].ID != id || gone[0].Dropped != 1 {
			t.Errorf("Forget = %+v, %v, want node 2 with Dropped=1", gone, err)
		}
		time.Sleep(settle)
		for name := range want {
			if got := silent(c, name); got != "" {
				t.Errorf("node %s still waits for %q", name, got)
			}
			c.expect(name, "Inv", "k", "") // dropped, because node 2 may have removed the key
			c.local(name, "Inv", "k", "new")
			c.expect(name, "Inv", "k", "new")
		}
		if took := c.removal("3"); took != 0 {
			t.Errorf("a removal takes %v", took)
		}
		c.Net.HealAll()
		c.within(10*time.Second, 3)
		if now := c.nodes["2"].Status().Endpoints[0].ID; now == id {
			t.Error("2 is linked as the incarnation that was forgotten")
		}
		time.Sleep(settle)
		for _, name := range []string{"1", "2", "3"} {
			c.local(name, "Inv", "k", "served")
			c.expect(name, "Inv", "k", "served")
			c.removal(name)
			time.Sleep(time.Second)
			c.expect("1", "Inv", "k", "")
		}
	})
}

// silent returns a comma-separated list of the unresponsive members that the named node still waits for.
func silent(c *services, name string) string {
	var all []string
	for _, s := range c.nodes[name].Silent() {
		text := s.Name + " " + s.ID
		if s.Strict {
			text += " strict"
		}
		all = append(all, text)
	}
	return strings.Join(all, ", ")
}

// Forget lets nodes purge the tombstones that they kept for an unresponsive member.
func TestForgetFreesRemovals(t *testing.T) {
	inBubble(t, func(c *services) {
		for i := 1; i <= 3; i++ {
			c.own(i)
		}
		c.within(time.Second, 3)
		c.kill("3")
		synctest.Wait()
		c.put("1", "Rep", "k", "v")
		c.remove("1", "Rep", "k")
		time.Sleep(10 * time.Minute)
		stones := func(name string) int { return c.region(name, "Rep").Tombstones }
		if stones("1") == 0 || stones("2") == 0 {
			t.Fatal("the removal is not remembered")
		}
		believed := func(name string) int { return len(c.nodes[name].Status().Endpoints[0].Members) }
		c.own(4)
		c.within(5*time.Second, 3)
		c.kill("4")
		synctest.Wait()
		if n := believed("2"); n != 3 {
			t.Errorf("%d members, of whom one was killed just now", n)
		}
		for _, gone := range []string{"h3/s3.LTCP", "h4/s4"} {
			if _, err := c.nodes["2"].Forget(gone); err != nil {
				t.Fatal(err)
			}
		}
		if n := believed("2"); n != 2 {
			t.Errorf("%d members after one was forgotten", n)
		}
		c.until(time.Minute, "nobody remembers it", func() bool { return stones("1") == 0 && stones("2") == 0 })
	})
}
