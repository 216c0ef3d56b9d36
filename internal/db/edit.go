// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// maxEdits is the size in bytes from which the collection edits accumulated in a Write are
// published as one log record. It bounds the size of such a record.
const maxEdits = 16 << 10

// Edit calls f to change the key's collection in place; see collection.Edit.Run for what f may
// retain. A missing key is an empty collection, and a collection that becomes empty is removed.
// Consecutive edits share one log record and one event.
//
// If done is false, nothing has changed. Either f returned false, or the caller must read the key,
// make the edit there and use Apply. That is necessary if the key has another type or encoding, if
// it may be in a tier, or if the edit is too large to make under the shard lock or to undo.
func (w *Write) Edit(kind collection.Kind, f func(*collection.Edit) bool) (done, changed bool) {
	if !w.db.HasAllKeys() {
		return false, false
	}
	if !w.at.Live() {
		return w.create(kind, f)
	}
	if !w.heldByAllReplicas() || !w.at.HoldsPlain() || w.at.Entry.Kind() != kind {
		return false, false
	}
	// Run f, which only collects the changes. The collection is not modified yet.
	needsInverse := w.saveIfDue()
	edit, members := &w.edit, w.at.OwnCollection()
	edit.Begin(members)
	defer edit.End()
	done = edit.Run(f) && edit.Size() <= cache.MaxValue
	changed = done && edit.Changed()
	performs := changed && edit.Len() > 0
	// In a transaction, record how to undo the edit before performing it.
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
		// The edit has emptied the collection. Removing the key makes a command's pending edits
		// redundant.
		w.editing = w.editing && !w.gathers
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

// Gather declares that the following edits are steps of one command, whose operations take about
// the given number of bytes. They share one log record, however long it gets. In a transaction,
// Gather saves the whole value up front, so that no later step fails for being too large to undo.
func (w *Write) Gather(bytes int) {
	w.endEdits()
	w.saveWhole()
	w.gathers, w.operations = true, make([]byte, 0, bytes)
}

// perform applies w.edit to members, and appends its operations to the pending record.
func (w *Write) perform(members *collection.Collection) {
	if w.editing {
		// Count this edit as a put. The record's first edit is counted when the record is
		// published.
		w.at.CountPut()
	} else {
		w.change.Element.Stamp = w.beginChange(alreadySaved)
		w.editing, w.operations = true, w.operations[:0]
	}
	w.operations = w.edit.AppendOperations(w.operations)
	members.Perform(&w.edit)
	members.Restamp(w.change.Element.Stamp)
}

// endEdits publishes the edits made so far, if any.
func (w *Write) endEdits() {
	if w.editing {
		w.editing = false
		w.finishEffect(changelog.FormOperations)
	}
}

// collectionAttributes returns the attributes to store with the key's collection after an edit.
func (w *Write) collectionAttributes() *cache.Attributes {
	e := w.at.Entry
	return w.db.attrs.ForCollection(&cache.Element{Attr: store.OwnAttr(w.entryAttributes()), Stamp: e.Stamp()}, true)
}

// create implements Edit for a missing key. Most collections are small and short-lived, such as a
// job or a queue that is drained as fast as it is filled, so they are built in reused memory.
func (w *Write) create(kind collection.Kind, f func(*collection.Edit) bool) (done, changed bool) {
	edit := &w.edit
	edit.Begin(collection.Empty(kind))
	defer edit.End()
	edit.SetPlain()
	done = edit.Run(f)
	if !done || !edit.Changed() {
		return done, false
	}
	// Refuse a large collection, which the caller then creates with Apply. Make an exception for
	// one or two members, such as a stream with one long entry, because repeating the edit would
	// copy the long value again.
	const fewMembers = 2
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

// putEdit stores the result of an edit that the caller made on a collection it had read, and
// returns the new stamp.
func (w *Write) putEdit(edit *collection.Edit, attr *cache.Attributes) (stamp cache.Stamp) {
	onto, continues := w.baseOf(edit)
	if edit.Len() == 0 {
		return w.remove()
	}
	if continues && w.at.Entry.Form() == cache.FormCollection {
		attr = w.at.Entry.Attr()
	}
	stamp = w.beginChange(saveWhole)
	// A zero Replaced stamp tells replicas that the record does not build on their current value.
	if !continues || w.logsWhole {
		w.change.Replaced = cache.Stamp{}
	}
	var operations string
	// If replicas may not have the base collection, log the whole result instead of the edit.
	whole := onto.Len() > 0 && w.change.Replaced.IsZero()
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

// baseOf returns the collection that the edit applies to, and whether that is the key's current
// value in memory.
func (w *Write) baseOf(edit *collection.Edit) (onto *collection.Collection, held bool) {
	if !edit.Replaces() && w.at.Live() && w.at.Entry.Kind() == edit.Kind() {
		rec := w.at.Entry.Record()
		if members, err := collection.Of(rec.Value, rec.Stamp); err == nil {
			return members, true
		}
	}
	if !w.db.HasAllKeys() && !w.at.Live() { // The edit may be based on a value read from a tier.
		return edit.Base(), false
	}
	return collection.Empty(edit.Kind()), false
}

// operationsOf returns the encoded operations that build the collection from scratch.
func operationsOf(members *collection.Collection) (all string) {
	for operations := range members.Operations(math.MaxInt) {
		all = operations
	}
	return all
}
