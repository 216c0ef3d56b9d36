// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// A change of many members is computed from a snapshot, outside the event loop, the gate and the
// region's locks, and then stored in a short step. If the key has been written meanwhile, the change
// is made again in the usual way, for which other clients wait. So is one in a transaction or script.

// mayLeaveCommandLock reports whether the session holds the gate shared, and nothing depends on its keeping it.
func (s *Session) mayLeaveCommandLock() bool { return s.shared && !s.atomic && s.series.write == nil }

// outsideCommandLock calls f, if it can where no other client waits for it.
func (s *Session) outsideCommandLock(f func()) {
	if !s.mayLeaveCommandLock() {
		f()
		return
	}
	s.MayWait()
	f()
	s.Share()
}

// largeEdits lets one large edit run at a time, and makes other edits of its key wait. Otherwise a
// queue or a time series that is written all the time would outdate every snapshot.
type largeEdits struct {
	mu      sync.Mutex                // held for the whole edit; never waited for under the gate
	current atomic.Pointer[largeEdit] // or nil
}

type largeEdit struct {
	key  Key
	done chan struct{} // closed at its end
}

// of returns the large edit of a key, or nil.
func (l *largeEdits) of(k Key) *largeEdit {
	if edit := l.current.Load(); edit != nil && edit.key == k {
		return edit
	}
	return nil
}

// beginLarge begins a large edit of a key that owns its name. It returns outside the gate.
func (s *Session) beginLarge(k Key) {
	s.MayWait()
	s.space.large.mu.Lock()
	s.space.large.current.Store(&largeEdit{k, make(chan struct{})})
	s.space.Still(func() {}) // waits for the edits that began without seeing this one
}

func (l *largeEdits) end() {
	close(l.current.Swap(nil).done)
	l.mu.Unlock()
}

var (
	errDeferred = errors.New("the edit is large")
	errOutdated = errors.New("the key was written during a large edit")
)

// runDeferrable calls the f of an edit that other clients wait for.
func runDeferrable(e *collection.Edit, f func(*collection.Edit) error) error {
	e.Hurry()
	err := f(e)
	if e.Deferred() {
		return errDeferred
	}
	return err
}

// editLarge carries out an edit that was deferred. After errOutdated nothing has changed.
func (s *Session) editLarge(k Key, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	k = k.Clone()
	s.beginLarge(k)
	defer s.space.large.end()
	s.Share()

	tried, endPlan := false, func() {}
	defer func() { endPlan() }()
	return s.update(k, func(old Value) (change Change, err error) {
		if tried {
			return Change{}, errOutdated
		}
		tried = true
		s.outsideCommandLock(func() {
			change, err = old.edited(kind, event, f)
			endPlan = planLargePut(k, change.value)
		})
		return change, err
	})
}

// planLargePut has the region prepare the put of a value, if that is a large edit. end must follow the put.
func planLargePut(k Key, v cache.Value) (end func()) {
	edit, ok := v.Held.(*collection.Edit)
	if !ok || !edit.Large() || k.Region.memory == nil {
		return func() {}
	}
	if edit.IsPlain() || k.Region.database() != nil {
		edit.PlanPlain()
		return func() {}
	}
	return k.Region.memory.Region.Plan(k.Region.Now(), k.Name, edit)
}

// A preparedCopy is a replacement with the members of a large collection.
type preparedCopy struct {
	source *collection.Collection // nil: there is none
	edit   *collection.Edit
}

// PrepareCopy does the work of a following Copy in advance, if a key holds a large collection. The
// caller holds the gate exclusively, and must not have read or written yet: unless a transaction or
// script runs, the gate is released meanwhile. end must be called after Copy. Without replace there
// will be no Copy to a key that exists.
func (s *Session) PrepareCopy(from, to Key, replace bool) (end func()) {
	if !s.locked || s.atomic || from == to || largeCollection(from, s.now) == nil {
		return func() {}
	}
	if !replace {
		if _, taken := to.Region.probe(s.now, to.Name); taken {
			return func() {}
		}
	}
	s.Unlock()
	s.beginLarge(from.Clone())
	endPlan := func() {}
	if source := largeCollection(from, s.now); source != nil {
		s.prepared = preparedCopy{source, source.Copy()}
		endPlan = planLargePut(to, s.prepared.edit.Value())
	}
	s.Lock()
	return func() {
		s.prepared = preparedCopy{}
		endPlan()
		s.space.large.end()
	}
}

// largeCollection returns the collection of a key if a copy takes many new versions, else nil. It counts no read.
func largeCollection(k Key, now int64) *collection.Collection {
	if k.Region.memory == nil {
		return nil
	}
	e, found := k.Region.memory.Region.Peek(now, k.Name)
	c, ok := e.Value.Held.(*collection.Collection)
	if !found || !ok || c.Len() <= collection.ManyChanges || c.IsPlain() {
		return nil
	}
	return c
}

// copyOf returns a replacement that has the members of a collection.
func (p *preparedCopy) copyOf(c *collection.Collection) *collection.Edit {
	if p.source != nil && p.source.SameMembers(c) {
		return p.edit
	}
	return c.Copy()
}
