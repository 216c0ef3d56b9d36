// SPDX-License-Identifier: Apache-2.0

package service

import (
	"slices"
	"testing"
	"time"
)

func TestOverheadIsWhatNoAccountHas(t *testing.T) {
	base := account{limit: 12800, soft: 12400, dataPart: 11200, known: 11200}
	with := func(change func(*account)) account {
		a := base
		change(&a)
		return a
	}
	for name, c := range map[string]struct {
		heap    heapState
		account account
		want    int64
	}{
		"a full cache":            {heapState{live: 11300, tables: 200}, base, 0},
		"idle clients":            {heapState{live: 12200, tables: 200}, base, 766},
		"once data has given way": {heapState{live: 11434, tables: 200, gaps: 766}, with(func(a *account) { a.known -= 766 }), 766},
		"beside a margin":         {heapState{live: 12200, tables: 200}, with(func(a *account) { a.hasMargin = true }), 366},
		"a reservation":           {heapState{live: 12200, tables: 200}, with(func(a *account) { a.known += 1000 }), 0},
		"gaps that are garbage":   {heapState{live: 11200, tables: 200, gaps: 3000}, base, 0},
		"gaps that stay":          {heapState{live: 11200, tables: 200, gaps: 1700}, with(func(a *account) { a.stranded = 1700 }), 736},
		"busy, and no cache":      {heapState{live: 11200, tables: 200, rate: 500, cost: 0.2}, base, 0},
		"a busy cache":            {heapState{live: 11200, tables: 200, rate: 500, cost: 0.2}, with(func(a *account) { a.isCache = true }), 1000},
		"a flooded cache":         {heapState{live: 11200, tables: 200, rate: 500, cost: 1}, with(func(a *account) { a.isCache = true }), 1280},
		"no limit":                {heapState{live: 12200}, account{}, 0},
	} {
		if got := overheadOf(c.heap, c.account); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestOverheadIgnoresABurst(t *testing.T) {
	var o overhead
	var got []int64
	for _, measured := range []int64{900, 900, 900, 0, 250, 250, 250, 250, 250, 250, 250, 30} {
		got = append(got, o.add(measured, 3200))
	}
	if want := []int64{0, 0, 0, 0, 0, 0, 0, 100, 200, 250, 250, 30}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRateOfAllocationSpansAPause(t *testing.T) {
	var rate float64
	for range 100 {
		rate = meanRate(rate, 500, time.Second/2)
	}
	paused, idle := meanRate(rate, 0, time.Second), meanRate(rate, 0, time.Minute)
	if rate < 990 || rate > 1000 || paused < 850 || idle > 10 {
		t.Errorf("%.0f while busy, %.0f after a second, %.0f after a minute", rate, paused, idle)
	}
}
