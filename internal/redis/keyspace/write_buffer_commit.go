// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"errors"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// Committing a write buffer replays its writes on the regions, through the same code as single
// commands. Each write has already passed the limit checks, and no key expires or is evicted
// meanwhile, so the replay sees the state that the transaction saw.
//
// In regions that are not ordered, the command lock does not exclude peers and other APIs. If they
// have changed a key that the transaction both read and wrote, the transaction restarts. The first
// write is also made conditional on the version read, so that "delete the lock if it is mine" is a
// single conditional write.

// A commitStep is one buffered write, to be replayed at commit.
type commitStep struct {
	key   Key
	value *stepValue // nil for a removal
	op    cache.Op
	event byte // number of the keyspace event; see eventShift
}

// A stepValue is the payload of a commitStep. It holds a whole value, changes to a collection, the
// source of a copy, or only a new TTL.
type stepValue struct {
	value      cache.Value
	changes    collection.Changes
	attr       *cache.Attributes
	baseExpiry int64 // expiry time in ms of the element that the write builds on, or 0
	depends    cache.Dependency
	isText     bool
	source     *Key // the key to copy from, or nil
}

var errRestart = errors.New("a key was written by a peer while the transaction ran")

// outdated reports whether any key that the transaction both read and wrote has changed since it
// was read.
func (d *writeBuffer) outdated(now int64) bool {
	for k, seen := range d.read {
		if _, written := d.keys[k]; written && !seen.holds(now, k) {
			return true
		}
	}
	return false
}

// holds reports whether k still has the version recorded in c.
func (c writeCondition) holds(now int64, k Key) bool {
	e, found := k.Region.probe(now, k.Name)
	if !found && c.generation != 0 {
		return k.Region.tiers.Generation(k.Name) == c.generation
	}
	return e.Stamp == c.stamp
}

// commit applies the buffered writes, commits the in-place writes, and runs the postponed effects.
// If mayRestart is set, it may return errRestart, in which case nothing was written. Any other
// error means that a tier failed or the node is stopping.
func (d *writeBuffer) commit(s *Session, mayRestart bool) (err error) {
	if mayRestart && d.outdated(s.now) {
		return errRestart
	}
	// Replaying looks keys up again, which must not count as further hits and misses.
	hits, misses := s.Hits, s.Misses
	s.Writing, s.committing = true, true
	defer func() { s.Hits, s.Misses, s.committing = hits, misses, false }()
	// Continue after a failure, because earlier writes cannot be undone. The first error is
	// returned.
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

// applyFirst applies the first buffered write. If the transaction read that key, the write is
// conditional on the version read, and a conflict returns errRestart.
func (d *writeBuffer) applyFirst(s *Session) error {
	first := &d.steps[0]
	seen, wasRead := d.read[first.key]
	if !wasRead {
		return first.apply(s)
	}
	s.guard = new(seen)
	err := first.apply(s)
	s.guard = nil
	// The write reported a conflict, but a read still returns the version seen before. A restart
	// would read that version again and fail the same way, so write unconditionally.
	if err == errRestart && seen.holds(s.now, first.key) {
		return first.apply(s)
	}
	return err
}

// apply replays one buffered write on its region.
func (st *commitStep) apply(s *Session) error {
	k, v := st.key, st.value
	// If the region belongs to the host that forwarded the request, record the write, so that it is
	// sent back to that host.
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
	// A put that replaces both value and TTL does not depend on the old element.
	kind := v.changes.Kind()
	keepsTTL := v.attr != nil && v.attr.LifeFrom != 0
	if st.op == cache.Put && kind == collection.None && !keepsTTL {
		_, err := s.doWrite(k, cache.Command{Op: cache.Put, Value: v.value, Attr: v.attr, Depends: v.depends, Caller: caller})
		return err
	}
	if st.baseExpired(s) {
		return nil
	}
	// The remaining writes build on the key's current value or TTL.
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

// baseExpired reports whether the element that the write builds on has expired in a tier, which has
// its own clock. Applying the write would bring the key back without a TTL.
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
	// A peer has replaced the key with another type during the transaction. Treat the peer's write
	// as the later one.
	if err == ErrWrongType {
		return nil
	}
	return err
}
