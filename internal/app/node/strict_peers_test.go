// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

// A strict read is discarded if the process pauses for a whole lease after the memory lookup, even if
// the node has new leases by then.
func TestStrictWakesUp(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		third := c.inside(3, attribute("Inv", "Strict=true"))
		time.Sleep(lease + lease/4)
		r, err := third.Region("Inv")
		if err != nil {
			t.Fatal(err)
		}
		if !r.Stopped(func() {}) || r.Stopped(func() { time.Sleep(lease) }) || !r.Stopped(func() {}) {
			t.Error("want a read to be valid without a pause, and invalid after a pause of one lease")
		}
	})
}

// While two strict nodes cannot communicate, a removal on either waits at most for the lease to
// expire, and the old value is not served afterwards.
func TestStrictStopped(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		if took := c.removal("1"); took > waits || took < lease/2 {
			t.Errorf("the removal took %v", took)
		}
		c.expect("2", "Inv", "k", "")
		if took := c.removal("2"); took > lease { // the leases that node 2 granted predate the partition
			t.Errorf("the removal on node 2 took %v, want at most one lease", took)
		}
		c.heal()
		c.expect("2", "Inv", "k", "")
	})
}

// A removal waits at most one lease for a crashed member, and not at all after a clean shutdown.
// Strict nodes serve nothing until the crashed member restarts, and then start empty because they may
// have missed its last removals.
func TestStrictRestart(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 3)
		c.stop("3")
		synctest.Wait()
		time.Sleep(50 * time.Millisecond) // let the peers' link tables drop node 3
		c.expect("1", "Inv", "k", "old")
		if took := c.removal("1"); took != 0 {
			t.Errorf("the removal waited %v for a stopped node, want 0", took)
		}
		c.local("1", "Inv", "k", "older")
		c.kill("2")
		synctest.Wait()
		c.expect("1", "Inv", "k", "")
		if took := c.removal("1"); took > waits {
			t.Errorf("the removal waited %v for a killed node, want at most one lease", took)
		}
		c.local("1", "Inv", "k", "older")
		time.Sleep(10 * time.Minute) // discovery forgets node 2, but it could still be removing keys
		c.local("1", "Inv", "k", "older")
		c.expect("1", "Inv", "k", "")
		c.local("1", "Inv", "k2", "old")
		c.own(2, attribute("Inv", "Strict=true"))
		c.within(time.Second, 2)
		time.Sleep(settle)
		c.expect("1", "Inv", "k2", "")
		d := &database{}
		c.load("1", "Inv", "k", d, "0")
		c.expect("1", "Inv", "k", "0")
		if took := c.removal("2"); took != 0 {
			t.Errorf("the removal took %v", took)
		}
	})
}

// A node that joins during a strict update serves no stale value after the update returns. A new
// node's own removal waits until it has found its peers.
func TestStrictJoin(t *testing.T) {
	inBubble(t, func(c *services) {
		strictly(c, 2)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		removed := make(chan time.Duration)
		d := &database{}
		go func() {
			began := time.Now()
			if err := c.in("1", "Inv").Update(c.T.Context(), "k", d.commit); err != nil {
				t.Error(err)
			}
			removed <- time.Since(began)
		}()
		synctest.Wait()
		c.own(3, attribute("Inv", "Strict=true"))
		for over := false; !over; {
			got, err := c.in("3", "Inv").GetOrLoad(c.T.Context(), "k", d.load)
			if err != nil || got != "0" && d.value.Load() == 0 {
				t.Errorf("GetOrLoad during the update = %q, %v, want the source's value", got, err)
			}
			select {
			case took := <-removed:
				over = true
				if took > waits {
					t.Errorf("Update took %v, want at most one lease", took)
				}
			case <-time.After(time.Millisecond):
			}
		}
		for range 5000 {
			c.load("3", "Inv", "k", d, "1")
			c.load("1", "Inv", "k", d, "1")
			time.Sleep(time.Millisecond)
		}
		c.Net.HealAll()
		c.within(5*time.Second, 3)
		time.Sleep(settle)
		c.expect("3", "Inv", "k", "1")
		c.local("1", "Inv", "k", "old")
		c.own(4, attribute("Inv", "Strict=true"))
		if err := c.in("4", "Inv").Remove(c.T.Context(), "k"); err != nil {
			t.Error(err)
		}
		c.expect("1", "Inv", "k", "")
	})
}

// Two strict members that know of each other but have never linked serve nothing from memory, and
// their removals fail with ErrUnsettled.
func TestStrictStrangers(t *testing.T) {
	inBubble(t, func(c *services) {
		c.Net.Partition(hostAddr(2), hostAddr(3))
		for i := 1; i <= 3; i++ {
			c.own(i, attribute("Inv", "Strict=true"))
		}
		time.Sleep(time.Minute)
		for name, want := range map[string]string{"1": "v", "2": "", "3": ""} {
			c.local(name, "Inv", "k", "v")
			c.expect(name, "Inv", "k", want)
		}
		began := time.Now()
		err := c.in("2", "Inv").Remove(c.T.Context(), "k")
		if !errors.Is(err, cache.ErrUnsettled) || !strings.Contains(err.Error(), "h3/s3.LTCP") || time.Since(began) != lease+5*time.Second {
			t.Errorf("Remove = %v after %v, want ErrUnsettled for h3 after one lease plus 5s", err, time.Since(began))
		}
		err = c.in("2", "Inv").Update(c.T.Context(), "k", func(context.Context) error { t.Error("Update committed although a member is unreachable"); return nil })
		if !errors.Is(err, cache.ErrUnsettled) {
			t.Errorf("error = %v, want ErrUnsettled", err)
		}
		ctx, cancel := context.WithTimeout(c.T.Context(), time.Second)
		defer cancel()
		if err := c.in("2", "Inv").Remove(ctx, "k"); !errors.Is(err, cache.ErrUnsettled) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error = %v, want ErrUnsettled and DeadlineExceeded", err)
		}
		if took := c.removal("1"); took != 0 {
			t.Errorf("the removal on the fully linked node took %v, want 0", took)
		}
	})
	inBubble(t, func(c *services) { // a configured address counts as a member even if it was never reached
		c.own(1, attribute("Inv", "Strict=true"), "TcpServers="+hostAddr(7).String()+":57462", "UdpDiscoveryEnabled=false")
		time.Sleep(time.Minute)
		c.local("1", "Inv", "k", "v")
		c.expect("1", "Inv", "k", "")
		if err := c.in("1", "Inv").Remove(c.T.Context(), "k"); !errors.Is(err, cache.ErrUnsettled) || !strings.Contains(err.Error(), "10.0.0.7") {
			t.Errorf("error = %v, want ErrUnsettled mentioning 10.0.0.7", err)
		}
	})
}

// A strict node with Receive=false serves nothing from memory, so peers do not wait for it. Its own
// removals still wait for the peers.
func TestStrictWithoutReceive(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1, attribute("Inv", "Strict=true"))
		c.own(2, attribute("Inv", "Strict=true"), "Receive=false")
		c.within(3*time.Second, 2)
		time.Sleep(lease + lease/4)
		c.local("1", "Inv", "k", "old")
		c.local("2", "Inv", "k", "old")
		c.expect("1", "Inv", "k", "old")
		c.expect("2", "Inv", "k", "")
		if took := c.removal("1"); took != 0 {
			t.Errorf("the removal took %v, want 0", took)
		}
		c.local("1", "Inv", "k", "old")
		c.Net.SetDelay(hostAddr(1), hostAddr(2), 10*time.Millisecond)
		if took := c.removal("2"); took != 10*time.Millisecond {
			t.Errorf("the removal took %v, want 10ms", took)
		}
		c.expect("1", "Inv", "k", "")
	})
}
