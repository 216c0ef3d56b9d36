// SPDX-License-Identifier: Apache-2.0

//go:build ci

package nodeenv

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLateHelloSetsNoClockBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for behind, want := range map[time.Duration]time.Duration{time.Second: 0, time.Hour + time.Second: -time.Hour} {
			c := SharedClock{Suspended: func() time.Duration { return 0 }}
			c.Meet(time.Now().Add(-behind).UnixMilli(), time.Now().Add(-time.Second), true)
			if got := c.Offset(); got != want {
				t.Errorf("offset after a hello that is %v behind and took a second = %v, want %v", behind, got, want)
			}
		}
	})
}

// DropLead sets the clock back if the primary's heartbeat is an hour behind. It ignores a difference of 1.5 s,
// which may only be a delayed heartbeat.
func TestLateHeartbeatSetsNoClockBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for behind, want := range map[time.Duration]time.Duration{1500 * time.Millisecond: 0, time.Hour: -time.Hour} {
			c := SharedClock{Suspended: func() time.Duration { return 0 }}
			c.Follow(time.Now().Add(-behind), time.Millisecond)
			c.DropLead()
			if got := c.Offset(); got != want {
				t.Errorf("offset after a heartbeat that is %v behind = %v, want %v", behind, got, want)
			}
		}
	})
}
