// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"slices"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// Edit changes the collection of a key; an absent key is an empty collection, and an empty one is
// removed. event names the keyspace event, or two with a + between them. If f fails, nothing is changed.
//
// f may be called several times, and under a lock of the region. So it must be quick, must not use
// the session or write a reply, and must keep nothing of the collection but members that it pops.
// Before it changes many members it asks collection.Edit.Defer.
func (s *Session) Edit(key []byte, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	if s.series.write != nil {
		return s.editInSeries(kind, f)
	}
	return s.edit(s.Key(key), kind, event, true, f)
}

const (
	// LongEdit is the number of words from which EditEach takes steps.
	LongEdit = 1024
	// editStep is the items of a step. They are few enough to be prefetched together, and to need no index.
	editStep = 24
)

// EditEach is Edit for the items of a request, each of so many words. f cannot fail, and is given some of them at a
// time, because a change takes several times the memory of a short member. It returns the sum of f's results.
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

// editInSteps has changed nothing unless it is done. What makes a database decline an edit shows at the first item.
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
	nameAt, further := width-1, 0
	switch kind {
	case collection.Hash:
		nameAt = 0
	case collection.List:
		further = 16 // the place of an item
	}
	w.Gather(wire.Size(words) + len(words)*(framing+further))
	changedAny := false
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

// EditSlowly is Edit for an f that may inspect every member. Unless they are few, it runs under no lock of the region.
func (s *Session) EditSlowly(key []byte, kind collection.Kind, event string, f func(*collection.Edit) error) error {
	return s.edit(s.Key(key), kind, event, false, f)
}

func (s *Session) edit(k Key, kind collection.Kind, event string, quick bool, f func(*collection.Edit) error) error {
	if !s.mayLeaveCommandLock() {
		return s.editUnderCommandLock(k, kind, event, quick, f)
	}
	if other := s.space.large.of(k); other != nil {
		s.outsideCommandLock(func() { <-other.done })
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

func (s *Session) editUnderCommandLock(k Key, kind collection.Kind, event string, quick bool, f func(*collection.Edit) error) (err error) {
	const fewMembers = 128 // such as the active jobs of a queue
	if w := s.beginWrite(k, Event{classOf(kind), event}); w != nil {
		done, changed := w.Edit(kind, func(e *collection.Edit) bool {
			if !quick && e.Len() > fewMembers {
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

// edited returns the change that f makes to the value.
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
	// A collection stays when it is empty if its tombstones have to reach peers or a tier.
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

// Fold follows each member that is added to a result for Store. It lets the collector keep up with a large one.
func (s *Session) Fold(result *collection.Edit) {
	const stepMembers = 16
	result.Fold()
	if result.Len()%stepMembers == 0 {
		s.space.Budget().Throttle()
	}
}

// Store replaces a key by a result of collection.Replace(kind), or removes it if that is empty.
func (s *Session) Store(key []byte, kind collection.Kind, event string, result *collection.Edit) error {
	if result.HasTTLs() {
		if err := s.Key(key).Region.CheckExtension(FieldTTLs); err != nil {
			return err
		}
	}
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
	return Adder{r.replicated && !r.Ordered} // the primary has every earlier removal
}

// Add sets a member. In a replicated region it is written even if it is there, so that this write
// beats an earlier removal that has not arrived yet.
func (a Adder) Add(e *collection.Edit, name, value string) {
	old, found := e.Get(name)
	a.Replace(e, name, old, found, value)
}

// Replace is Add for a caller that has the results of Get.
func (a Adder) Replace(e *collection.Edit, name, old string, found bool, value string) {
	switch {
	case !found:
		e.Put(name, value)
	case a.replicated || old != value:
		e.Overwrite(name, old, value)
	}
}
