// SPDX-License-Identifier: Apache-2.0

package exact

import (
	"encoding/binary"
	"errors"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/collection"
)

// Fields of a hash expire by an effect that has only the time of the leader's batch. Every member removes
// the same fields for it, so its size does not depend on their number.
//
// A region with extensions (package collection) is closed to members of earlier releases; see
// consensus.Extensible.

func collectionOf(e *cache.Element) *collection.Collection {
	if e == nil || e.Value.Form != cache.FormCollection {
		return nil
	}
	c, _ := e.Value.Held.(*collection.Collection)
	return c
}

func isExtended(e *cache.Element) bool {
	c := collectionOf(e)
	return c != nil && c.Extended()
}

// indexExtensions follows the replacement of an element. Either may be nil.
func (s *state) indexExtensions(old, e *cache.Element) {
	if isExtended(old) {
		s.extended--
		s.extendedTouched = true
		s.byFieldExpiry.Delete(indexEntry{order: uint64(collectionOf(old).NextDeadline()), key: old.Key})
	}
	if !isExtended(e) {
		return
	}
	s.extended++
	s.extendedTouched = true
	if at := collectionOf(e).NextDeadline(); at != 0 {
		s.byFieldExpiry.Set(indexEntry{uint64(at), e.Key, e})
	}
}

// withoutExpired returns a hash less the fields that have expired at a time; nil if none is left.
func withoutExpired(e *cache.Element, now int64) *cache.Element {
	c := collectionOf(e)
	if c.Over(now) {
		return nil
	}
	next := *e
	next.Value = c.Merge(c.Expiry(now, c.Len()), 0).Value()
	return &next
}

// expireFields removes those of a hash that are due, and returns what is left of it, or nil.
func (tx *Tx) expireFields(e *cache.Element) *cache.Element {
	at := cache.Value{Bytes: borrow.String(binary.AppendUvarint(nil, uint64(tx.now)))}
	tx.effects = appendEffect(tx.effects, effectFieldsExpired, cache.Remove, cache.Element{Key: e.Key, Value: at, Stamp: e.Stamp})
	next := withoutExpired(e, tx.now)
	tx.state.replace(e, next)
	return next
}

// applyFieldsExpired replays what expireFields has recorded.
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

// checkExtension refuses a write that gives a key its first extension while a member could not apply that.
func (tx *Tx) checkExtension(e, old *cache.Element) error {
	if !isExtended(e) || isExtended(old) || tx.r.Outdated() == "" {
		return nil
	}
	return fmt.Errorf("%w: lifetimes of hash fields and consumer groups need mesh protocol 8 on every node, and %s runs an earlier release",
		errors.ErrUnsupported, tx.r.Outdated())
}

func (m stateMachine) Extended() (state, effects bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.extended > 0, m.state.extendedTouched
}

func (m stateMachine) SetOutdated(name string) {
	if name != m.Outdated() {
		m.outdated.Store(new(name))
	}
}

// Outdated names a process that cannot hold extensions, or returns "". It is current on the leader, during a batch.
func (r *Region) Outdated() string {
	if name := r.outdated.Load(); name != nil {
		return *name
	}
	return ""
}

// FieldStats counts the hashes with a field that expires, and the fields that have expired.
func (r *Region) FieldStats() (hashes int, expired uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state.byFieldExpiry.Len(), r.state.expiredFields
}
