// SPDX-License-Identifier: Apache-2.0

package service

import "testing"

func TestBrake(t *testing.T) {
	var b brake
	for i, step := range []struct {
		cycles, allocated, room, inUse int64
		want                           bool
	}{
		{1, 5000, 100, 640, false},
		{1, 5100, 100, 640, false},
		{1, 5101, 100, 640, true},
		{1, 5101, 100, 300, false},
		{2, 5200, 0, 700, false},
		{2, 5210, 0, 700, false},
		{2, 5211, 0, 700, true},
	} {
		if got := b.overruns(collectorState{step.cycles, step.allocated, step.room, step.inUse, 640}); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
