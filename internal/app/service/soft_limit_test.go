// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/debug"
	"testing"
)

func TestSoftLimitStretches(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	const unit = 1 << 30 // far above this process
	var l stretchableLimit
	l.set(110*unit, 3*unit)
	for _, c := range []struct{ live, room, stretch int64 }{{90, 7, 0}, {96, 1, 1}, {105, -8, 3}, {95, 2, 0}} {
		room := l.fit(heapState{live: c.live * unit, gaps: 4 * unit, tables: 6 * unit})
		if room != c.room*unit || l.stretch != c.stretch*unit {
			t.Errorf("%d live: a room of %d, stretched by %d", c.live, room/unit, l.stretch/unit)
		}
	}
}

func TestShortage(t *testing.T) {
	var s shortage
	for _, second := range []struct {
		name   string
		unused int64
		rooms  []int64
		want   int64
	}{
		{"a burst", 0, []int64{-900, -900, 5}, 0},
		{"a burst beside little data", 900, []int64{-900, -900, 5}, 0},
		{"it lasts", 0, []int64{-900, -160, -900}, 100},
		{"data has given way", 100, []int64{-60, -60, -60}, 160},
		{"or could not", 0, []int64{-160, -160, -160}, 160},
		{"data is removed", 900, []int64{740, 740, 740}, 140},
		{"the buffers are free", 160, []int64{170}, 0},
	} {
		for _, room := range second.rooms {
			s.sample(room, second.unused)
		}
		s.step(3200)
		if got := s.load(); got != second.want {
			t.Errorf("%s: %d, want %d", second.name, got, second.want)
		}
	}
}
