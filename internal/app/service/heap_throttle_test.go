// SPDX-License-Identifier: Apache-2.0

package service

import (
	"testing"
	"time"
)

func TestThrottle(t *testing.T) {
	var b throttle
	p := &heapPlan{usual: 640 * mib, ceiling: 1000 * mib}
	for i, step := range []struct {
		collections, allocated, inUse, soft int64 // sizes in MiB
		tiedUp                              bool
		want                                time.Duration
	}{
		{1, 5000, 640, 640, false, 0},
		{1, 5100, 640, 640, false, 0},
		{1, 5101, 641, 640, false, longThrottle},
		{1, 5101, 800, 900, false, 0},
		{1, 5101, 1001, 1010, false, longThrottle},
		{1, 5151, 600, 640, false, longThrottle},
		{2, 5300, 700, 640, false, 0},
		{2, 5302, 700, 640, false, 0},
		{2, 5303, 700, 640, false, longThrottle},
		{3, 5400, 650, 700, true, shortThrottle},
		{3, 5400, 620, 700, true, 0},
	} {
		h := heapState{collections: step.collections, allocated: step.allocated * mib, mapped: step.inUse * mib, soft: step.soft * mib, goal: 150 * mib}
		if got := b.longestWait(h, p, step.tiedUp); got != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
