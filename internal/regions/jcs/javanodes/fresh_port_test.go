// SPDX-License-Identifier: Apache-2.0

//go:build ci

package javanodes

import (
	"slices"
	"testing"
	"time"
)

func TestPortSchedule(t *testing.T) {
	always := func(int) []string { return []string{"a"} }
	for name, c := range map[string]struct {
		retryPause  time.Duration
		unconnected func(second int) []string
		want        []int // the seconds at which a port is opened
	}{
		"connects in time": {time.Minute, func(s int) []string { return always(s)[:min(1, max(0, 20-s))] }, nil},
		"never connects":   {time.Minute, always, []int{25, 85, 205, 445}},
		"no retries":       {0, always, []int{25}},
		"second outage": {0, func(s int) []string {
			if s > 30 && s < 100 {
				return nil
			}
			return always(s)
		}, []int{25, 125}},
		"a blocked node does not delay another": {0, func(s int) []string {
			if s < 100 {
				return always(s)
			}
			return []string{"a", "b"}
		}, []int{25, 125}},
	} {
		schedule := newFreshPort(25*time.Second, c.retryPause).schedule
		var got []int
		for second := range 500 {
			if schedule.due(time.Unix(int64(second), 0), c.unconnected(second)) {
				got = append(got, second)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: ports at %v, want %v", name, got, c.want)
		}
	}
}
