// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// The status reports replication lag, the peer that causes it, and how stale an invalidated region may
// be.
func TestStatusReportsLag(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c, attribute("Inv", "WhenLinkDown=serve"))
		time.Sleep(5 * time.Second)
		see := func(name string) cache.EndpointStatus { return c.nodes[name].Status().Endpoints[0] }
		st := see("1")
		if s := st.Stable; !s.Known || s.Millis < 500 || s.Millis > 4000 || !s.Linked || s.Holder == "" {
			t.Errorf("stable time = %+v, want 0.5s to 4s behind, held by a linked peer", s)
		}
		for _, l := range st.Links {
			if b := l.Behind; b.Millis < 0 || b.Millis > 3000 || b.Heard < 0 || b.Heard > 1100 {
				t.Errorf("lag of %s = %+v, want at most 3s and a recent heartbeat", l.To.Host, b)
			}
		}
		if r := c.region("1", "Inv"); r.StaleMost != 15*time.Second || r.StaleNow > 1100*time.Millisecond {
			t.Errorf("StaleMost, StaleNow = %v, %v, want 15s and at most 1.1s", r.StaleMost, r.StaleNow)
		}
		if r := c.region("1", "Rep"); r.StaleMost != 0 || r.StaleNow != 0 {
			t.Errorf("staleness of a replicated region = %v, %v, want 0, 0", r.StaleMost, r.StaleNow)
		}
		c.Net.Partition(hostAddr(1), hostAddr(3))
		c.Net.Partition(hostAddr(2), hostAddr(3))
		time.Sleep(4 * time.Second) // the partition is not detected yet
		if r := c.region("1", "Inv"); r.StaleNow < 3*time.Second || r.StaleNow > 5100*time.Millisecond {
			t.Errorf("a peer is silent: %v", r.StaleNow)
		}
		time.Sleep(4 * time.Second)
		if r := c.region("1", "Inv"); r.StaleNow < 6*time.Second || r.StaleNow > 10*time.Second || r.StaleMost != 15*time.Second {
			t.Errorf("a link is down: %v of %v", r.StaleNow, r.StaleMost)
		}
		if s := see("1").Stable; s.Millis < 7000 || s.Linked || s.Holder != "h3/s3.LTCP" {
			t.Errorf("stable time = %+v, want at least 7s behind, held by the unlinked h3", s)
		}
		time.Sleep(10 * time.Second)
		if r := c.region("1", "Inv"); r.StaleMost != 0 || r.StaleNow != 0 {
			t.Errorf("memory is bypassed: %v, %v", r.StaleMost, r.StaleNow)
		}
		c.heal3()
		time.Sleep(5 * time.Second)
		if s := see("1").Stable; s.Millis > 4000 || !s.Linked {
			t.Errorf("stable time after recovery = %+v, want linked and at most 4s behind", s)
		}
	})
}
