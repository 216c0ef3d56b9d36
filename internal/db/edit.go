// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// maxEdits is the size from which the edits of a Write are published before the next. It bounds a record.
const maxEdits = 16 << 10

// Edit changes the collection of the key as f says; see collection.Edit.Run for what f may keep. An absent key is an
// empty collection, and an empty one is removed. Consecutive edits share one record and one event.
//
// It returns false, having changed nothing, if f does, or if the caller has to make the edit from a read and use Apply:
// the key has another type or form, may be in a tier, or the edit is too large for the lock of a shard or for its undo.
func (w *Write) Edit(kind collection.Kind, f func(*collection.Edit) bool) (done, changed bool) {
	if w.db.tiered.Load() {
		return false, false
	}
	if !w.at.Live() {
		return w.create(kind, f)
	}
	if !w.heldByAllReplicas() || !w.at.HoldsPlain() || w.at.Entry.Kind() != kind {
		return false, false
	}
	needsInverse := w.saveIfDue()
	edit, members := &w.edit, w.at.OwnCollection()
	edit.Begin(members)
	defer edit.End()
	done = edit.Run(f) && edit.Size() <= cache.MaxValue
	changed = done && edit.Changed()
	performs := changed && edit.Len() > 0
	if performs && needsInverse {
		done = w.saveInverse(edit)
		changed, performs = done, done
	}
	if performs {
		w.perform(members)
	}
	w.at.CollectionChanged()
	switch {
	case performs:
		w.restamp(w.change.Element.Stamp, w.collectionAttributes())
	case changed:
		w.editing = w.editing && !w.gathers // the removal says it all
		w.remove()
	case done:
		w.at.Touch(w.by.Now)
	}
	w.at.CountEdits(1)
	if w.gathers {
		w.db.table.Budget().Throttle()
	}
	if len(w.operations) >= maxEdits && !w.gathers {
		w.endEdits()
	}
	return done, changed
}

// Gather precedes edits that are the steps of one command, whose operations take about so many bytes. They share one
// record however long that gets, and no undo makes a later one fail.
func (w *Write) Gather(bytes int) {
	w.endEdits()
	w.saveWhole()
	w.gathers, w.operations = true, make([]byte, 0, bytes)
}

// perform makes the changes of the Write's edit, and adds them to its change.
func (w *Write) perform(members *collection.Collection) {
	if w.editing {
		w.at.CountPut() // endEdits counts the first
	} else {
		w.change.Element.Stamp = w.beginChange(alreadySaved)
		w.editing, w.operations = true, w.operations[:0]
	}
	w.operations = w.edit.AppendOperations(w.operations)
	members.Perform(&w.edit)
	members.Restamp(w.change.Element.Stamp)
}

// endEdits publishes the edits so far.
func (w *Write) endEdits() {
	if w.editing {
		w.editing = false
		w.finishEffect(changelog.FormOperations)
	}
}

// collectionAttributes returns those of a collection that is edited.
func (w *Write) collectionAttributes() *cache.Attributes {
	e := w.at.Entry
	return w.db.attrs.ForCollection(&cache.Element{Attr: store.OwnAttr(w.entryAttributes()), Stamp: e.Stamp()}, true)
}

// create is Edit for an absent key. Most collections are small and short-lived, such as a job or a queue that is emptied
// as fast as it is filled, so they are built in reused memory.
func (w *Write) create(kind collection.Kind, f func(*collection.Edit) bool) (done, changed bool) {
	edit := &w.edit
	edit.Begin(collection.Empty(kind))
	defer edit.End()
	edit.SetPlain()
	done = edit.Run(f)
	if !done || !edit.Changed() {
		return done, false
	}
	const fewMembers = 2 // as of a stream with one entry; making the edit again would copy a long value once more
	tooLarge := edit.Size() > cache.MaxValue || (edit.Size() > maxEdits && edit.Len() > fewMembers)
	if edit.Len() == 0 || tooLarge || !w.Admits(edit.ResultSize(), nil) {
		return false, false
	}
	w.saveWhole()
	perform := func(members *collection.Collection) error {
		w.perform(members)
		return nil
	}
	store.Build(kind, perform, func(members *collection.Collection) {
		w.store(members.Value(), "", w.db.attrs.Kept, w.change.Element.Stamp)
	})
	return true, true
}

// Warm prefetches the members of a large collection that the next n edits will look up.
func (w *Write) Warm(n int, name func(i int) []byte) {
	if !w.at.Live() || w.at.Collection() == nil || !w.at.Collection().Cold() {
		return
	}
	names := make([]string, n, collection.WarmAtOnce)
	for i := range names {
		names[i] = borrow.String(name(i))
	}
	w.at.Collection().Warm(names)
}

// putEdit stores the result of an edit that was made from a read.
func (w *Write) putEdit(edit *collection.Edit, attr *cache.Attributes) (stamp cache.Stamp) {
	onto, continues := w.baseOf(edit)
	if edit.Len() == 0 {
		return w.remove()
	}
	if continues && w.at.Entry.Form() == cache.FormCollection {
		attr = w.at.Entry.Attr()
	}
	stamp = w.beginChange(saveWhole)
	if !continues || w.logsWhole {
		w.change.Replaced = cache.Stamp{}
	}
	var operations string
	whole := onto.Len() > 0 && w.change.Replaced.IsZero() // other copies may lack the base
	if !whole && w.db.isRecorded() {
		operations = borrow.String(edit.AppendOperations(make([]byte, 0, edit.OperationsSize())))
	}
	members := edit.Result(onto)
	members.Restamp(stamp)
	if whole {
		operations = operationsOf(members)
	}
	w.storeAny(members.Value(), "", attr, stamp)
	w.finishPut(cache.Value{Bytes: operations, Form: changelog.FormOperations})
	return stamp
}

// baseOf returns the collection that an edit changes, and whether the key holds that.
func (w *Write) baseOf(edit *collection.Edit) (onto *collection.Collection, held bool) {
	if !edit.Replaces() && w.at.Live() && w.at.Entry.Kind() == edit.Kind() {
		rec := w.at.Entry.Record()
		if members, err := collection.Of(rec.Value, rec.Stamp); err == nil {
			return members, true
		}
	}
	if w.db.tiered.Load() && !w.at.Live() { // the edit may have begun in a tier
		return edit.Base(), false
	}
	return collection.Empty(edit.Kind()), false
}

// operationsOf returns those that make a collection.
func operationsOf(members *collection.Collection) (all string) {
	for operations := range members.Operations(math.MaxInt) {
		all = operations
	}
	return all
}
