// SPDX-License-Identifier: Apache-2.0

package store

// FieldsDue reports whether the entry is a hash with an expired field.
func (e *Entry) FieldsDue(now int64) bool {
	c := e.boxedCollection()
	return c != nil && c.Due(now)
}

// moveDeadline updates the shard's deadline index when the next field deadline of a live hash
// changes. A deadline of 0 means that no field has a TTL.
func (t *Table) moveDeadline(s *shard, key string, from, to int64) {
	if from == to {
		return
	}
	if s.deadlines == nil {
		s.deadlines = newTimedKeys(16)
	}
	if from == 0 {
		t.timedHashes.Add(1)
	} else {
		s.deadlines.Delete(timedKey{from, key})
	}
	if to == 0 {
		t.timedHashes.Add(-1)
	} else {
		s.deadlines.Set(timedKey{to, key})
	}
}

// indexDeadline adds e to the shard's deadline index if sign is 1, and removes e if sign is -1.
func (t *Table) indexDeadline(s *shard, e *Entry, sign int) {
	c := e.boxedCollection()
	switch {
	case c == nil || !isLive(e.state):
	case sign > 0:
		t.moveDeadline(s, e.Key(), 0, c.NextDeadline())
	default:
		t.moveDeadline(s, e.Key(), c.NextDeadline(), 0)
	}
}

// FieldStats returns the number of hashes in memory that have a field with a TTL, and the number of
// fields that have expired since startup.
func (t *Table) FieldStats() (hashes int, expired uint64) {
	return int(t.timedHashes.Load()), t.expiredFields.Load()
}

// fieldsPerLock is how many fields ExpireFields removes per lock acquisition. It limits how long
// clients of the shard have to wait.
const fieldsPerLock = 512

// ExpireFields removes the expired fields of roughly the given number of hashes, or of all hashes
// if the number is negative. It reports whether any field had a TTL.
func (t *Table) ExpireFields(now int64, hashes int) (timed bool) {
	if t.timedHashes.Load() == 0 {
		return false
	}
	now = t.Horizon(now)
	expire := func(now int64, key string) { t.hooks.Expire(now, key, t.Hash(key), fieldsPerLock) }
	for i := range t.shards {
		for more := true; more && hashes != 0; {
			more = t.shards[i].expireEarliest(now, expire)
			if more {
				hashes--
			}
		}
	}
	t.Evict() // expiry may have created too many tombstones
	return true
}

// expireEarliest calls expire for the hash with the earliest field deadline, if that deadline has
// passed, and reports whether it did.
func (s *shard) expireEarliest(now int64, expire func(now int64, key string)) (due bool) {
	s.lock()
	defer s.unlock()
	if s.deadlines == nil {
		return false
	}
	first, found := s.deadlines.Min()
	if !found || first.at > now {
		return false
	}
	expire(now, first.key)
	return true
}

// CountExpiredFields adds n to the number of expired fields that FieldStats reports.
func (t *Table) CountExpiredFields(n int) { t.expiredFields.Add(uint64(n)) }
