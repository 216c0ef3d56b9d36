// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/storage/eviction"

// InspectWithoutUse reads the type and TTL of a key, where possible without marking it as used for the
// eviction policy. It is for commands that Redis does not count as a use.
func InspectWithoutUse(s *Session, k Key) Value {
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
	Last      int64 // time of last use in ms; 0 if the key is not in memory
	Frequency uint8
	Counted   bool // the policy is LFU, so Frequency is meaningful
}

// UsageOf returns the eviction policy's data about k. It does not count as a use of the key.
func UsageOf(s *Session, k Key) (u Usage) {
	if m := k.Region.memory; m != nil {
		u.Last, u.Frequency = m.Region.Table().Usage(s.now, k.Name)
		u.Counted = m.Region.Table().Rule().Order == eviction.LFU
	}
	return u
}

// CountedBytes returns the bytes that count against the region's own limit, if it can have one.
func (r *Region) CountedBytes() (bytes int64, ok bool) {
	if r.memory == nil {
		return 0, false
	}
	return r.memory.Region.Table().Counted(), true
}
