// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"errors"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// An edit that changes many members is computed from a snapshot, outside the event loop, the
// command lock and the region's locks. The result is then stored in one short step. If the key was
// written meanwhile, the edit is redone under the command lock, where it delays other clients.
// Edits in a transaction or script always run under the lock.

// mayLeaveCommandLock reports whether the session holds the command lock in shared mode and can
// safely release it for a while.
func (s *Session) mayLeaveCommandLock() bool { return s.shared && !s.atomic && s.series.write == nil }

// outsideCommandLock calls f. If possible, it releases the command lock and leaves the event loop
// first, so that f does not delay other clients.
func (s *Session) outsideCommandLock(f func()) {
	if !s.mayLeaveCommandLock() {
		f()
		return
	}
	s.MayWait()
	f()
	s.Share()
}

// largeEdits allows one large edit at a time, and makes other edits of the same key wait for it.
// Otherwise a queue or time series that is written constantly would invalidate every snapshot.
type largeEdits struct {
	mu      sync.Mutex                // held for the whole edit; never acquired under the command lock
	current atomic.Pointer[largeEdit] // the running large edit, or nil
}

type largeEdit struct {
	key  Key
	done chan struct{} // closed when the edit ends
}

// of returns the running large edit if it is for k, and nil otherwise.
func (l *largeEdits) of(k Key) *largeEdit {
	if edit := l.current.Load(); edit != nil && edit.key == k {
		return edit
	}
	return nil
}

// beginLarge registers a large edit of k, whose name must not be borrowed from a request. It
// returns without the command lock.
func (s *Session) beginLarge(k Key) {
	defer s.Stopwatch.BeginWait(WaitLock).End()
	s.MayWait()
	s.space.large.mu.Lock()
	s.space.large.current.Store(&largeEdit{k, make(chan struct{})})
	// Wait for edits that are already running, because they checked for a large edit before this
	// one was registered.
	s.space.WithCommandLock(func() {})
}

func (l *largeEdits) end() {
	close(l.current.Swap(nil).done)
	l.mu.Unlock()
}

var (
	errDeferred = errors.New("the edit is large")
	errOutdated = errors.New("the key was written during a large edit")
)

// runDeferrable runs the edit function f, and tells it that other clients are waiting for the lock.
// If f declines to make a large change for that reason (collection.Edit.Defer), it returns
// errDeferred.
func runDeferrable(e *collection.Edit, f func(*collection.Edit) error) error {
	e.SetClientsWaiting()
	err := f(e)
	if e.Deferred() {
		return errDeferred
	}
	return err
}

// editLarge computes a deferred edit outside the command lock and stores the result. If the key was
// written meanwhile, it changes nothing and returns errOutdated.
func (s *Session) editLarge(k Key, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	k = k.Clone()
	s.beginLarge(k)
	defer s.space.large.end()
	s.Share()

	tried, endPlan := false, func() {}
	defer func() { endPlan() }()
	return s.update(k, func(old Value) (change Change, err error) {
		// update calls this function a second time only after a conflict.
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

// planLargePut does the expensive part of storing v in advance, if v is a large edit. The caller
// must call end after the put.
func planLargePut(k Key, v cache.Value) (end func()) {
	edit, ok := v.Held.(*collection.Edit)
	if !ok || !edit.Large() || k.Region.memory == nil {
		return func() {}
	}
	if edit.IsPlain() || k.Region.database() != nil {
		edit.PlanPlain()
		return func() {}
	}
	return k.Region.memory.Cache.Plan(k.Region.Now(), k.Name, edit)
}

// A preparedCopy is a copy of a large collection that PrepareCopy has built in advance.
type preparedCopy struct {
	source *collection.Collection // the collection that was copied, or nil if nothing is prepared
	edit   *collection.Edit
}

// PrepareCopy does the expensive part of a following Copy in advance, if src holds a large
// collection. If replace is false and dst exists, no Copy will follow, so it does nothing. The
// caller must call end after Copy.
//
// The caller holds the command lock exclusively and must not have read or written anything yet,
// because PrepareCopy releases the lock while it works. Inside a transaction or script it does
// nothing.
func (s *Session) PrepareCopy(src, dst Key, replace bool) (end func()) {
	if !s.locked || s.atomic || src == dst || largeCollection(src, s.now) == nil {
		return func() {}
	}
	if !replace {
		if _, taken := dst.Region.probe(s.now, dst.Name); taken {
			return func() {}
		}
	}
	s.Unlock()
	s.beginLarge(src.Clone())
	endPlan := func() {}
	if source := largeCollection(src, s.now); source != nil {
		s.prepared = preparedCopy{source, source.Copy()}
		endPlan = planLargePut(dst, s.prepared.edit.Value())
	}
	s.Lock()
	return func() {
		s.prepared = preparedCopy{}
		endPlan()
		s.space.large.end()
	}
}

// largeCollection returns the collection at k if it is expensive to copy, because it has many
// members that would each need a new version. Otherwise it returns nil. It does not count as a
// read.
func largeCollection(k Key, now int64) *collection.Collection {
	if k.Region.memory == nil {
		return nil
	}
	e, found := k.Region.memory.Table.PeekLive(now, k.Name)
	c, ok := e.Value.Held.(*collection.Collection)
	if !found || !ok || c.Len() <= collection.ManyChanges || c.IsPlain() {
		return nil
	}
	return c
}

// copyOf returns an edit that replaces a key with the members of c. It uses the prepared copy if
// that has the same members.
func (p *preparedCopy) copyOf(c *collection.Collection) *collection.Edit {
	if p.source != nil && p.source.SameMembers(c) {
		return p.edit
	}
	return c.Copy()
}
