// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A meter measures CPU starvation, so that it is not mistaken for an outage. At each tick it adds the
// delay of the test's own timer or a host's longest wait for a CPU, whichever is greater.
type meter struct {
	total  atomic.Int64
	ticks  atomic.Int64
	stalls atomic.Int64 // the number of ticks that have added at least longStall

	mu       sync.Mutex
	hosts    map[*host]time.Duration // each host's total wait for a CPU at the last tick
	starving time.Time               // the end of the last window in which the machine starved
}

const meterTick = 50 * time.Millisecond

// longStall is a wait for a CPU that can get a host suspected, together with the interval between its heartbeats.
const longStall = 300 * time.Millisecond

func startMeter(t *testing.T, hosts []*host) *meter {
	m := &meter{hosts: map[*host]time.Duration{}}
	for _, h := range hosts {
		m.watch(h)
	}
	var running sync.WaitGroup
	running.Go(func() { m.run(t.Context()) })
	t.Cleanup(running.Wait)
	return m
}

func (m *meter) watch(h *host) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hosts[h] = h.Starved()
}

func (m *meter) run(ctx context.Context) {
	window := m.now()
	for last := time.Now(); ctx.Err() == nil; m.ticks.Add(1) {
		time.Sleep(meterTick)
		now := time.Now()
		lost := max(now.Sub(last)-meterTick-time.Millisecond, m.longestStarved())
		m.total.Add(int64(lost))
		if lost >= longStall {
			m.stalls.Add(1)
		}
		last = now
		if now.Sub(window.at) >= slowWindow {
			m.noteWindow(window)
			window = m.now()
		}
	}
}

// The machine counts as starved if it lost a fifth of a slowWindow. Hosts may then be reported as slow
// for slowLinger.
const (
	slowWindow = 2 * time.Second
	slowLinger = 15 * time.Second
)

func (m *meter) noteWindow(began moment) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.starved()-began.starved > time.Since(began.at)/5 {
		m.starving = time.Now()
	}
}

// isStarving reports whether recent CPU starvation explains a slow host in lateral status.
func (m *meter) isStarving() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return time.Since(m.starving) < slowLinger
}

// longestStarved returns the longest time that any host has waited for a CPU since the last call.
func (m *meter) longestStarved() (longest time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for h, before := range m.hosts {
		m.hosts[h] = h.Starved()
		longest = max(longest, m.hosts[h]-before)
	}
	return longest
}

func (m *meter) starved() time.Duration { return time.Duration(m.total.Load()) }

// A moment is a point in time, with the total CPU starvation measured until then.
type moment struct {
	at      time.Time
	starved time.Duration
}

func (m *meter) now() moment { return moment{time.Now(), m.starved()} }

// pausedSince reports whether the starvation since then was long enough for a host's links to close.
func (m *meter) pausedSince(then moment) bool {
	const silence = 2 * time.Second
	return time.Since(then.at)-m.since(then) > silence
}

// since returns the time elapsed since then, minus CPU starvation. After a long interval it waits for
// the next tick, because the meter may not have recorded a recent stall yet.
func (m *meter) since(then moment) time.Duration {
	passed := time.Since(then.at)
	if passed > calmWait/2 {
		tick := m.ticks.Load()
		for tries := 0; tries < 100 && m.ticks.Load() == tick; tries++ {
			time.Sleep(meterTick / 2)
		}
	}
	return max(passed-(m.starved()-then.starved), 0).Round(time.Millisecond)
}
