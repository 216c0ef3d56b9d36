// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"iter"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// Edit calls f to change the collection stored at key. A missing key is an empty collection, and a
// collection that becomes empty is removed. event is the name of the keyspace event, or two names
// joined by "+". If f fails, nothing is changed.
//
// f may be called several times, and under a lock of the region. It must be quick, must not use the
// session or write a reply, and must not retain anything from the collection except members that it
// pops. Before changing many members, f should check collection.Edit.Defer.
func (s *Session) Edit(key []byte, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	if s.series.write != nil {
		return s.editInSeries(kind, f)
	}
	return s.edit(s.Key(key), kind, event, true, f)
}

const (
	// LongEdit is the number of arguments above which EditEach applies a request a few items at a
	// time.
	LongEdit = 1024
	// editStep is the number of items that editInSteps applies at a time. It is small enough for
	// the items to be prefetched together and to need no index.
	editStep = 24
)

// EditEach edits the collection at key with the items of a request, such as the field-value pairs
// of HSET. Each item consists of width words. A long request is passed to f a few items at a time,
// because a pending change takes several times the memory of a short member. f cannot fail, and
// must follow the rules of Edit. EditEach returns the sum of f's results.
func (s *Session) EditEach(key []byte, kind collection.Kind, event string, words [][]byte, width int,
	f func(e *collection.Edit, words [][]byte) int,
) (sum int, err error) {
	done := false
	if len(words) > LongEdit && s.series.write == nil {
		sum, done = s.editInSteps(s.Key(key), kind, event, words, width, f)
	}
	if done {
		return sum, nil
	}
	err = s.Edit(key, kind, event, func(e *collection.Edit) error {
		sum = f(e, words)
		return nil
	})
	return sum, err
}

// editInSteps applies a long EditEach to the storage engine a few items at a time, under one shard
// lock and as one log record. If done is false, nothing has changed and the caller must use Edit.
func (s *Session) editInSteps(k Key, kind collection.Kind, event string, words [][]byte, width int,
	f func(*collection.Edit, [][]byte) int,
) (sum int, done bool) {
	const longestWord, framing = cache.MaxValue / editStep / 4, 4
	if slices.ContainsFunc(words, func(word []byte) bool { return len(word) > longestWord }) {
		return 0, false
	}
	w := s.beginWrite(k, Event{classOf(kind), event})
	if w == nil {
		return 0, false
	}
	// Find which word of an item is the member's name, and the extra bytes that an item takes in
	// the log.
	nameAt, further := width-1, 0
	switch kind {
	case collection.Hash:
		nameAt = 0
	case collection.List:
		further = 16 // bytes for the position of a list item
	}
	w.Gather(wire.Size(words) + len(words)*(framing+further))
	changedAny := false
	// The first step has a single item. If the engine declines the edit, it does so there, before
	// anything has changed.
	for size := width; len(words) > 0; size = min(editStep*width, len(words)) {
		w.Warm(size/width, func(i int) []byte { return words[i*width+nameAt] })
		edited, changed := w.Edit(kind, func(e *collection.Edit) bool {
			sum += f(e, words[:size])
			return true
		})
		if !edited {
			invariant.Check(!changedAny, "a database declines a later step of an edit")
			break
		}
		words, changedAny = words[size:], changedAny || changed
	}
	s.endWrite(k.Region, w, changedAny)
	return sum, len(words) == 0
}

// EditSlowly edits the collection at key with an f that may inspect every member. Unless the
// collection is small, f runs without a lock of the region. Otherwise the rules of Edit apply.
func (s *Session) EditSlowly(key []byte, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	return s.edit(s.Key(key), kind, event, false, f)
}

// edit implements Edit and EditSlowly. If f turns out to change many members, the edit is computed
// outside the command lock; see edit_large.go.
func (s *Session) edit(k Key, kind collection.Kind, event string, quick bool, f func(*collection.Edit) error) error {
	if s.attempt.active {
		return s.Attempt().edit(k, kind, event, quick, f)
	}
	if !s.mayLeaveCommandLock() {
		return s.editUnderCommandLock(k, kind, event, quick, f)
	}
	// If a large edit of the same key is being computed from a snapshot, wait for it. Writing now
	// would force it to start again.
	if other := s.space.large.of(k); other != nil {
		wait := s.Stopwatch.BeginWait(WaitLock)
		s.outsideCommandLock(func() { <-other.done })
		wait.End()
	}
	err := s.editUnderCommandLock(k, kind, event, quick, func(e *collection.Edit) error { return runDeferrable(e, f) })
	if err != errDeferred {
		return err
	}
	err = s.editLarge(k, kind, event, f)
	if err != errOutdated {
		return err
	}
	return s.editUnderCommandLock(k, kind, event, quick, f)
}

// maxScannedUnderLock is the most members that an edit may scan while others wait for it. It is
// enough for a queue's list of active jobs.
const maxScannedUnderLock = 128

// editUnderCommandLock edits in place through the storage engine if possible, and otherwise with a
// read followed by a conditional write. If quick is false, only small collections are edited in
// place.
func (s *Session) editUnderCommandLock(k Key, kind collection.Kind, event string, quick bool, f func(*collection.Edit) error) (err error) {
	if w := s.beginWrite(k, Event{classOf(kind), event}); w != nil {
		done, changed := w.Edit(kind, func(e *collection.Edit) bool {
			if !quick && e.Len() > maxScannedUnderLock {
				return false
			}
			err = f(e)
			return err == nil
		})
		s.endWrite(k.Region, w, changed)
		if done || err != nil {
			s.Hits++
			return err
		}
	}
	return s.update(k, func(old Value) (Change, error) { return old.edited(kind, event, f) })
}

// edited runs f on the value's collection and returns the resulting Change.
func (v *Value) edited(kind collection.Kind, event string, f func(*collection.Edit) error) (Change, error) {
	edit, err := v.edit(kind)
	if err != nil {
		return Change{}, err
	}
	if v.region.database() != nil {
		edit.SetPlain()
	}
	err = f(edit)
	if err != nil || !edit.Changed() {
		return Change{}, err
	}
	// Remove a collection that has become empty, unless it holds tombstones of removed members that
	// peers or a tier still need.
	var change Change
	if edit.Len() == 0 && (edit.IsPlain() || (!v.region.replicated && !v.region.tiered.Load())) {
		change = v.Remove()
	} else {
		change = v.Overwrite(edit.Value())
	}
	change.event = Event{classOf(kind), event}
	return change, nil
}

func (v *Value) edit(kind collection.Kind) (*collection.Edit, error) {
	if !v.found {
		return collection.Empty(kind).Edit(), nil
	}
	if v.Kind() != kind {
		return nil, ErrWrongType
	}
	if members, decoded := v.element.Value.Held.(*collection.Collection); decoded {
		return members.Edit(), nil
	}
	return collection.EditOf(v.element.Value, v.element.Stamp)
}

// Build returns a set or sorted set of the given members, as a result for Store. It pauses
// periodically, so that the garbage collector can keep up with a large result.
func (s *Session) Build(kind collection.Kind, members iter.Seq[collection.Member]) *collection.Edit {
	return collection.Build(kind, members, s.space.Budget().Throttle)
}

// Fold compacts a result that is being built for Store. Call it after adding each member. It also
// pauses periodically, so that the garbage collector can keep up with a large result.
func (s *Session) Fold(result *collection.Edit) {
	const stepMembers = 16
	result.Fold()
	if result.Len()%stepMembers == 0 {
		s.space.Budget().Throttle()
	}
}

// Store replaces the value at key with result, which must come from Build or
// collection.Replace(kind). If result is empty, the key is removed.
func (s *Session) Store(key []byte, kind collection.Kind, event string, result *collection.Edit) error {
	cmd := cache.Command{Op: cache.Remove}
	if result.Len() > 0 {
		cmd = cache.Command{Op: cache.Put, Value: result.Value(), Caller: s.space.events.bits(Event{classOf(kind), event})}
	}
	_, err := s.doWrite(s.Key(key).Clone(), cmd)
	return err
}

// An Adder adds members to the collection of one key.
type Adder struct{ replicated bool }

// Adder returns the Adder for a key.
func (s *Session) Adder(key []byte) Adder {
	r := s.Key(key).Region
	// In an ordered region an unchanged member need not be rewritten (see Add). Only the primary
	// writes, so no earlier removal can arrive late.
	return Adder{r.replicated && !r.Ordered}
}

// Add sets a member. In a region whose hosts merge concurrent writes, it rewrites the member even
// if it is unchanged, so that this write wins over an earlier removal that has not arrived yet.
func (a Adder) Add(e *collection.Edit, name, value string) {
	old, found := e.Get(name)
	a.Replace(e, name, old, found, value)
}

// Replace sets a member, following the same rule as Add. old and found are the results of the
// caller's own e.Get(name).
func (a Adder) Replace(e *collection.Edit, name, old string, found bool, value string) {
	switch {
	case !found:
		e.Put(name, value)
	case a.replicated || old != value:
		e.Overwrite(name, old, value)
	}
}
