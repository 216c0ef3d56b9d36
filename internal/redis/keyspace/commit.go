// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"errors"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// A commit repeats the writes of a draft on the regions, by the paths of single commands. Each has passed the
// limits, and nothing expires or is evicted meanwhile, so it finds what the draft has found.
//
// Outside ordered regions the gate does not exclude peers and other APIs. If one of them has written a key that
// the draft has read and writes, the transaction starts again. The first write is conditional as well, which
// makes "delete the lock if it is mine" one conditional write.

// A commitStep is one write of a draft.
type commitStep struct {
	key   Key
	value *stepValue // nil for a removal
	op    cache.Op
	event byte // see eventShift
}

// A stepValue has either a value, or changes, or a source, or only a lifetime.
type stepValue struct {
	value      cache.Value
	changes    collection.Changes
	attr       *cache.Attributes
	baseExpiry int64 // when the element that it builds on expires, or 0
	depends    cache.Dependency
	isText     bool
	source     *Key // of a copy
}

var errRestart = errors.New("a key was written by a peer while the transaction ran")

// outdated reports whether a key that the draft writes has changed since it was read.
func (d *writeBuffer) outdated(now int64) bool {
	for k, seen := range d.read {
		if _, written := d.keys[k]; written && !seen.holds(now, k) {
			return true
		}
	}
	return false
}

// holds reports whether a key is still as it was read.
func (c writeCondition) holds(now int64, k Key) bool {
	e, found := k.Region.probe(now, k.Name)
	if !found && c.generation != 0 {
		return k.Region.tiers.Generation(k.Name) == c.generation
	}
	return e.Stamp == c.stamp
}

// commit returns errRestart, before it has written anything, only if mayRestart is set. Any other error is the
// failure of a tier or the stop of the node.
func (d *writeBuffer) commit(s *Session, mayRestart bool) (err error) {
	if mayRestart && d.outdated(s.now) {
		return errRestart
	}
	hits, misses := s.Hits, s.Misses
	s.Writing, s.committing = true, true
	defer func() { s.Hits, s.Misses, s.committing = hits, misses, false }()
	for i := range d.steps {
		var failure error
		if i == 0 && mayRestart {
			failure = d.applyFirst(s)
		} else {
			failure = d.steps[i].apply(s)
		}
		if failure == errRestart {
			return failure
		}
		err = cmp.Or(err, failure)
	}
	d.tx.Commit()
	for _, effect := range d.effects {
		effect()
	}
	return err
}

func (d *writeBuffer) applyFirst(s *Session) error {
	first := &d.steps[0]
	seen, wasRead := d.read[first.key]
	if !wasRead {
		return first.apply(s)
	}
	s.guard = new(seen)
	err := first.apply(s)
	s.guard = nil
	if err == errRestart && seen.holds(s.now, first.key) { // reads bypass this memory, so a restart would end alike
		return first.apply(s)
	}
	return err
}

func (st *commitStep) apply(s *Session) error {
	k, v := st.key, st.value
	if _, ofOrigin := k.Region.Store.(*exportedRegion); ofOrigin {
		s.space.originKeyspace.writes = st.append(s.space.originKeyspace.writes, s.space)
		return nil
	}
	caller := uint64(st.event)<<eventShift | s.caller
	if v == nil {
		_, err := s.doWrite(k, cache.Command{Op: st.op, Caller: caller})
		return err
	}
	if v.source != nil {
		return st.applyCopy(s, caller)
	}
	kind := v.changes.Kind()
	keepsTTL := v.attr != nil && v.attr.LifeFrom != 0
	if st.op == cache.Put && kind == collection.None && !keepsTTL {
		_, err := s.doWrite(k, cache.Command{Op: cache.Put, Value: v.value, Attr: v.attr, Depends: v.depends, Caller: caller})
		return err
	}
	if st.baseExpired(s) {
		return nil
	}
	event := s.space.eventOf(caller)
	if kind != collection.None {
		return st.applyChanges(s, event)
	}

	return s.update(k, func(old Value) (Change, error) {
		switch {
		case st.op == cache.Put:
			return Change{action: put, value: v.value, attr: old.keptTTL(), depends: v.depends, event: event}, nil
		case old.found:
			return Change{action: setTTL, attr: v.attr, event: event}, nil
		}
		return Change{}, nil
	})
}

// baseExpired reports whether the key has expired in a tier, which has a clock of its own. The write would bring
// it back without a lifetime.
func (st *commitStep) baseExpired(s *Session) bool {
	r, ends := st.key.Region, st.value.baseExpiry
	return r.tiered.Load() && ends != 0 && ends <= r.Now() && !readTiered(s, st.key).found
}

func (st *commitStep) applyChanges(s *Session, event Event) error {
	changes := &st.value.changes
	err := s.editUnderCommandLock(st.key, changes.Kind(), event.Name, true, func(e *collection.Edit) error {
		e.Repeat(changes)
		return nil
	})
	if err == ErrWrongType { // a peer has replaced the key, which counts as the later write
		return nil
	}
	return err
}
