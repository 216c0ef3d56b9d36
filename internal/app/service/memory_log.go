// SPDX-License-Identifier: Apache-2.0

package service

import (
	"log/slog"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// memoryLogDelay is how long memory must stay less full before the improvement is logged. At the
// limit, the state changes with every eviction.
const memoryLogDelay = time.Minute

// A fullness is a state of memory. Higher values are more severe.
type fullness int

const (
	belowLimit fullness = iota
	evicts
	evictsSessions
	refuses
)

// A memoryLog logs when memory becomes full, and when that ends. The zero value is ready.
type memoryLog struct {
	logged   fullness
	lastSeen time.Time          // when memory was last at least as full as logged
	before   cache.MemoryStatus // the status at the previous update
}

// fullnessOf returns the current state. It also compares the counters with the previous update, to
// notice a state that has begun and ended in between.
func (l *memoryLog) fullnessOf(m *cache.MemoryStatus) fullness {
	switch {
	case m.Refusing || m.Refusals > l.before.Refusals:
		return refuses
	case m.SessionEvictions > l.before.SessionEvictions:
		return evictsSessions
	case m.Full || m.Evictions > l.before.Evictions:
		return evicts
	}
	return belowLimit
}

func (l *memoryLog) update(log *slog.Logger, now time.Time, m *cache.MemoryStatus) {
	is := l.fullnessOf(m)
	l.before = *m
	if is < l.logged && now.Sub(l.lastSeen) < memoryLogDelay {
		return
	}
	l.lastSeen = now
	if is == l.logged {
		return
	}
	l.logged = is
	attrs := []any{"use", health.MemoryUse(m), "largest", health.LargestRegions(m)}
	if m.Peer != "" {
		attrs = append(attrs, "peer", m.Peer)
	}
	switch is {
	case belowLimit:
		log.Info("memory is no longer full", attrs...)
	case evicts:
		log.Warn("memory is full: "+health.WhenFull(m), attrs...)
	case evictsSessions:
		log.Warn("memory is full: sessions are evicted", attrs...)
	case refuses:
		log.Error("memory is full: writes are refused", attrs...)
	}
}
