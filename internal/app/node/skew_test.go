// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// Peers refuse a node whose clock is ahead by more than MaxClockSkew, and report why, until the clock
// is corrected.
func TestClockGuard(t *testing.T) {
	inBubble(t, func(c *services) {
		c.own(1)
		c.own(2)
		c.within(time.Second, 2)
		var off atomic.Int64 // the clock offset of node 3
		off.Store(int64(400 * time.Millisecond))
		c.now = func(string) func() time.Time {
			return func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		}
		c.own(3)
		c.within(time.Second, 3) // 400 ms is within MaxClockSkew
		c.ready()

		off.Store(int64(20 * time.Second))
		c.until(3*time.Second, "a jump is noticed", func() bool { return !c.nodes["1"].Mesh().Complete })
		c.put("3", "Rep", "k", "from the future")
		time.Sleep(5 * time.Second)
		c.expect("1", "Rep", "k", "")
		said := false
		for _, m := range c.nodes["1"].Mesh().Missing {
			said = said || strings.Contains(m.Reason, "MaxClockSkew") && strings.Contains(m.Reason, "ahead")
		}
		if !said || c.nodes["1"].Status().Endpoints[0].Counters["refused_clock"] == 0 {
			t.Errorf("missing links = %+v, counters %v, want a refusal for MaxClockSkew", c.nodes["1"].Mesh().Missing, c.nodes["1"].Status().Endpoints[0].Counters)
		}
		// The write with the future timestamp is replicated after the correction.
		off.Store(0)
		c.put("1", "Rep", "other", "v")
		time.Sleep(20 * time.Second)
		c.within(10*time.Second, 3)
		c.expect("1", "Rep", "k", "from the future")
		c.expect("3", "Rep", "other", "v")
	})
}
