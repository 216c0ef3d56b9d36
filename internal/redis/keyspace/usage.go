// SPDX-License-Identifier: Apache-2.0

package keyspace

import "lateral/internal/storage/eviction"

// InspectWithoutUse reads the type and TTL of a key, where possible without marking it as used for the
// eviction policy. It is for commands that Redis does not count as a use.
func InspectWithoutUse(s *Session, k Key) Value {
	if v, found := glance(s, k, false); found {
		return v
	}
	return s.Inspect(k)
}

// LookupWithoutUse reads a key with its value, where possible without marking it as used.
func LookupWithoutUse(s *Session, k Key) Value {
	if v, found := glance(s, k, true); found {
		return v
	}
	return s.Lookup(k)
}

func glance(s *Session, k Key, withValue bool) (_ Value, found bool) {
	m := s.memoryOf(k.Region)
	if m == nil {
		return Value{}, false
	}
	e, ok := m.Table.Glance(s.now, k.Name, withValue)
	if !ok || !exists(&e) {
		return Value{}, false
	}
	s.Hits++
	return Value{element: e, region: k.Region, now: s.now, found: true}, true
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
		u.Last, u.Frequency = m.Table.Usage(s.now, k.Name)
		u.Counted = m.Table.Rule().Order == eviction.LFU
	}
	return u
}

// CountedBytes returns the bytes that count against the region's own limit, if it can have one.
func (r *Region) CountedBytes() (bytes int64, ok bool) {
	if r.memory == nil {
		return 0, false
	}
	return r.memory.Table.Counted(), true
}
