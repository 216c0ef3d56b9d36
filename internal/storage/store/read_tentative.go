// SPDX-License-Identifier: Apache-2.0

package store

import "lateral/internal/base/cache"

// A tentative read belongs to a request that may still be abandoned and run on another host. It is
// therefore not counted until the request has been answered.

// ReadTentatively returns a live element and records the access, without counting a hit or a miss.
// It reads nothing, and ok is false, in these cases:
//
//   - The element or one of its fields expires by the time validUntil, or has already expired but
//     has not been removed.
//   - The value is a long string that is being edited in place. Returning it would force the next
//     edit to copy the whole string.
//   - Accesses are being sampled, and a sample cannot be taken back.
func (t *Table) ReadTentatively(now, validUntil int64, key string) (el cache.Element, found, ok bool) {
	if t.sampler.active() {
		return el, false, false
	}
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	defer t.runlock(s)
	e, _ := s.find(key, uint32(hash))
	switch {
	case e == nil, e.state != cache.Live:
		return el, false, true
	case !e.liveAt(validUntil), e.FieldsDue(validUntil):
		return el, false, false
	case e.Private() && len(e.Bytes()) > MaxPrivate:
		return el, false, false
	}
	t.touch(s, e, now)
	e.load(&el)
	return el, true, true
}

// CountTentativeReads counts the reads of a request that has used ReadTentatively and has been
// answered.
func (t *Table) CountTentativeReads(hits, misses uint64) {
	t.tentativeHits.Add(hits)
	t.tentativeMisses.Add(misses)
}
