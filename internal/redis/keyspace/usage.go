// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/storage/eviction"

// Glance is Inspect for a command that Redis does not count as a use of the key.
func Glance(s *Session, k Key) Value {
	if m := s.memoryOf(k.Region); m != nil {
		if head, ok := m.Region.Table().Glance(s.now, k.Name); ok && exists(&head) {
			s.Hits++
			return Value{element: head, region: k.Region, now: s.now, found: true}
		}
	}
	return s.Inspect(k)
}

// A Usage is what the eviction policy knows of a key.
type Usage struct {
	Last      int64 // ms; 0 if memory lacks the key
	Frequency uint8
	Counted   bool // the policy is one of LFU
}

// Usage is no use of the key.
func UsageOf(s *Session, k Key) (u Usage) {
	if m := k.Region.memory; m != nil {
		u.Last, u.Frequency = m.Region.Table().Usage(s.now, k.Name)
		u.Counted = m.Region.Table().Rule().Order == eviction.LFU
	}
	return u
}

// Counted returns the bytes that count against the region's own limit, if it can have one.
func (r *Region) Counted() (bytes int64, ok bool) {
	if r.memory == nil {
		return 0, false
	}
	return r.memory.Region.Table().Counted(), true
}
