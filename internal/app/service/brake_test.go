// SPDX-License-Identifier: Apache-2.0

package service

import (
	"testing"
	"time"
)

func TestBrake(t *testing.T) {
	var b brake
	for i, step := range []struct {
		cycles, allocated, room, inUse int64 // MiB
		tiedUp                         bool
		want                           time.Duration
	}{
		{1, 5000, 100, 640, false, 0},
		{1, 5100, 100, 640, false, 0},
		{1, 5101, 100, 640, false, shortBrake},
		{1, 5101, 100, 300, false, 0},
		{2, 5200, 0, 640, false, 0},
		{2, 5210, 0, 640, false, 0},
		{2, 5211, 0, 640, false, shortBrake},
		{3, 5300, 0, 700, false, 0},
		{3, 5302, 0, 700, false, 0},
		{3, 5303, 0, 700, false, longBrake},
		{4, 5400, 0, 640, true, shortBrake},
		{4, 5400, 9, 620, true, 0},
	} {
		now := collectorState{step.cycles, step.allocated << 20, step.room << 20, step.inUse << 20, 640 << 20}
		if got := b.longestWait(now, step.tiedUp); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
