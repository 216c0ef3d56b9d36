// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/collection"
)

// Hash fields expire through an effect that contains only the time of the leader's batch. Every
// member removes the fields that are due at that time, so the size of the effect does not depend on
// the number of fields.

func collectionOf(e *cache.Element) *collection.Collection {
	if e == nil || e.Value.Form != cache.FormCollection {
		return nil
	}
	c, _ := e.Value.Held.(*collection.Collection)
	return c
}

// nextFieldDeadline returns when the first field of e expires, or 0. e may be nil.
func nextFieldDeadline(e *cache.Element) uint64 {
	if c := collectionOf(e); c != nil {
		return uint64(c.NextDeadline())
	}
	return 0
}

// indexFieldExpiry updates the index of field expiry times after e has replaced old. Either element
// may be nil.
func (s *state) indexFieldExpiry(old, e *cache.Element) {
	if at := nextFieldDeadline(old); at != 0 {
		s.byFieldExpiry.Delete(indexEntry{order: at, key: old.Key})
	}
	if at := nextFieldDeadline(e); at != 0 {
		s.byFieldExpiry.Set(indexEntry{at, e.Key, e})
	}
}

// withoutExpired returns the hash e without the fields that have expired at now, or nil if no field
// is left.
func withoutExpired(e *cache.Element, now int64) *cache.Element {
	c := collectionOf(e)
	if c.Over(now) {
		return nil
	}
	next := *e
	next.Value = c.Merge(c.Expiry(now, c.Len()), 0).Value()
	return &next
}

// expireFields removes the expired fields of the hash e and records the effect. It returns the
// remaining hash, or nil if no field is left.
func (tx *Tx) expireFields(e *cache.Element) *cache.Element {
	at := cache.Value{Bytes: borrow.String(binary.AppendUvarint(nil, uint64(tx.now)))}
	tx.effects = appendEffect(tx.effects, effectFieldsExpired, cache.Remove, cache.Element{Key: e.Key, Value: at, Stamp: e.Stamp})
	next := withoutExpired(e, tx.now)
	tx.state.replace(e, next)
	return next
}

// applyFieldsExpired applies an effectFieldsExpired, which removes the fields of a hash that are
// due at the time in the effect's value. It returns the event for listeners.
func (s *state) applyFieldsExpired(effect *cache.Element) (cache.Event, error) {
	r := valuecodec.Reader{Rest: effect.Value.Bytes}
	now, old := int64(r.Uvarint()), s.get(effect.Key)
	if r.Bad != "" || collectionOf(old) == nil {
		return cache.Event{}, errEncoding
	}
	next := withoutExpired(old, now)
	s.set(old.Key, next)
	s.expiredFields += uint64(collectionOf(old).Len())
	if next == nil {
		return cache.Event{Kind: cache.Expired, Op: cache.Expire, Element: cache.Element{Key: old.Key, Stamp: old.Stamp}}, nil
	}
	s.expiredFields -= uint64(collectionOf(next).Len())
	return cache.Event{Kind: cache.Written, Op: cache.Expire, Element: *next, Found: true, Origin: cache.FromLateral}, nil
}

// FieldStats returns the number of hashes that have a field with a TTL, and the number of fields
// that have expired so far.
func (r *Region) FieldStats() (hashes int, expired uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.byFieldExpiry.Len(), r.state.expiredFields
}
