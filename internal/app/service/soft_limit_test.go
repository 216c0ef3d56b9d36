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
