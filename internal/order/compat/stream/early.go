// SPDX-License-Identifier: Apache-2.0

package stream

import (
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/order"
)

// An early element has come by a comparison, ahead of the log.
type early[R any] struct {
	region R
	change cache.Change
	link   Link[R]
	at     time.Time
}

// Defer keeps an element of a comparison that is ahead of the log, and reports whether it has. Clients would
// otherwise see a part of a group. intact is called under the lock, and reports whether the log has no open gap.
func (s *Stream[R]) Defer(l Link[R], r R, c *cache.Change, intact func() bool) bool {
	s.Lock()
	defer s.Unlock()
	written := changelog.TimeOf(&c.Element)
	if !intact() || written <= s.newest {
		s.newest = max(s.newest, written)
		return false
	}
	s.early = append(s.early, early[R]{region: r, change: *c, link: l, at: time.Now()})
	s.defers.Store(true)
	return true
}

// Defers reports whether there are early elements. It takes no lock.
func (s *Stream[R]) Defers() bool { return s.defers.Load() }

// ReleaseEarly applies the early elements that have waited for longer than patience. With all it applies
// every one, and drops the tail.
//
// It discards those of peers without a link. The rest of their group, and its end mark, may never come,
// and its requests then run again.
func (s *Stream[R]) ReleaseEarly(now func() time.Time, patience time.Duration, all bool) {
	s.Lock()
	defer s.Unlock()
	s.early = slices.DeleteFunc(s.early, func(e early[R]) bool { return e.link.CompareIfUnlinked() })
	s.release(now().UnixMilli(), func(e *early[R]) bool { return all || time.Since(e.at) > patience })
	if all {
		s.tail.trim(order.KeepNothing)
	}
}

func (s *Stream[R]) release(now int64, due func(*early[R]) bool) {
	s.early = slices.DeleteFunc(s.early, func(e early[R]) bool {
		if !due(&e) {
			return false
		}
		e.link.ApplySynced(now, e.region, &e.change) // without memory for it, a later comparison brings it again
		return true
	})
	s.defers.Store(len(s.early) > 0)
}
