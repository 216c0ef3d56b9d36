// SPDX-License-Identifier: Apache-2.0

package service

import "testing"

func TestNextOverhead(t *testing.T) {
	const limit = 3200
	for name, c := range map[string]struct{ overhead, room, gaps, want int64 }{
		"gaps that are garbage":       {room: 800, gaps: 700},
		"no room, for other reasons":  {room: 10, gaps: 50},
		"no room because of the gaps": {room: 10, gaps: 700, want: 600},
		"room again":                  {overhead: 800, room: 800, gaps: 900, want: 700},
		"the pages are free":          {overhead: 800, room: 800, gaps: 50},
	} {
		if got := nextOverhead(c.overhead, limit, c.room, c.gaps); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
