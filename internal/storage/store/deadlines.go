// SPDX-License-Identifier: Apache-2.0

package store

import "github.com/tidwall/btree"

// A fieldDeadline is the place of a hash in the index of its shard.
type fieldDeadline struct {
	at  int64 // when its first field expires
	key string
}

func (a fieldDeadline) before(b fieldDeadline) bool {
	return a.at < b.at || (a.at == b.at && a.key < b.key)
}

// FieldsDue reports whether the entry is a hash with an expired field.
func (e *Entry) FieldsDue(now int64) bool {
	c := e.boxedCollection()
	return c != nil && c.Due(now)
}

// moveDeadline keeps the index true when the next deadline of a live hash changes; 0 is none.
func (t *Table) moveDeadline(s *shard, key string, from, to int64) {
	if from == to {
		return
	}
	if s.deadlines == nil {
		s.deadlines = btree.NewBTreeGOptions(fieldDeadline.before, btree.Options{Degree: 16, NoLocks: true})
	}
	if from == 0 {
		t.timedHashes.Add(1)
	} else {
		s.deadlines.Delete(fieldDeadline{from, key})
	}
	if to == 0 {
		t.timedHashes.Add(-1)
	} else {
		s.deadlines.Set(fieldDeadline{to, key})
	}
}

// indexDeadline adds an entry to the index, or with the sign -1 takes it out.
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

// FieldStats counts the hashes in memory with a field that expires, and the fields that have expired
// since the start.
func (t *Table) FieldStats() (hashes int, expired uint64) {
	return int(t.timedHashes.Load()), t.expiredFields.Load()
}

// fieldsPerLock bounds for how long ExpireFields keeps the clients of a shard waiting.
const fieldsPerLock = 512

// ExpireFields removes the expired fields of about so many hashes; with a negative number, of all.
// It reports whether any field has a lifetime.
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
	t.Evict() // of tombstones
	return true
}

// expireEarliest passes the first hash in the index to expire, if that is due.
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

// CountExpiredFields adds to the count of FieldStats.
func (t *Table) CountExpiredFields(n int) { t.expiredFields.Add(uint64(n)) }
