// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An Output takes the records of an export in steps. Between Begin and End the table has no part of a transaction, and
// no Flush is called.
type Output interface {
	Sink
	Begin(region string)
	End()
	Flush() error
}

// Export passes on all that the table holds, with or without its tombstones. It ends at the first error.
func (d *Dataset) Export(to Output, tombstones bool) error {
	to.Begin(d.Name)
	defer to.End()
	for _, e := range d.History.Ranges() {
		op, name, _ := cache.SplitFloor(e.Key)
		to.Append(Range, Removal(d.Name, op, name, e.Stamp))
	}
	var others []cache.Element // whose records are made outside the locks
	visit := func(e *store.Entry) {
		ordinary := e.HasValue() && e.Form() != cache.FormCollection && e.Hidden() == nil
		switch {
		case d.Shared && !e.IsShared() && e.Hidden() == nil:
		case ordinary && e.Size() <= store.MaxPrivate:
			to.Append(Stored, putOf(e, e.LentKey(), e.Bytes()))
		default:
			rec := e.Record()
			if shared := rec.SharedElement(); tombstones || shared.State == cache.Live {
				others = append(others, shared)
			}
		}
	}
	return d.Table.Walk(visit, func() error {
		to.End()
		defer to.Begin(d.Name)
		d.Table.PaceWalk()
		err := d.ExportElements(to, others...)
		others = others[:0]
		return err
	})
}

// ExportElements passes on elements that a step has read, after its End.
func (d *Dataset) ExportElements(to Output, elements ...cache.Element) error {
	for _, e := range elements {
		if e.State == cache.Forgotten {
			continue
		}
		if err := d.appendPaced(to, e); err != nil {
			return err
		}
	}
	return to.Flush()
}

// appendPaced lets the collector keep up with a large element, beside which writes go on.
func (d *Dataset) appendPaced(to Output, e cache.Element) error {
	if e.Value.Size() <= changelog.PartSize {
		return AppendElement(to, e, d.Parts, to.Flush)
	}
	budget := d.Table.Budget()
	budget.Pin()
	defer budget.Unpin()
	return AppendElement(to, e, d.Parts, func() error {
		budget.Allocated(changelog.PartSize)
		budget.Pace()
		return to.Flush()
	})
}

// NoFlush is the flush of a Sink that needs none.
func NoFlush() error { return nil }

// AppendElement appends all of an element. A large one takes several records, and flush follows each. With parts that
// includes a long string which one record could hold.
func AppendElement(to Sink, e cache.Element, parts bool, flush func() error) (err error) {
	members, _ := e.Value.Held.(*collection.Collection)
	plain := members != nil && members.IsPlain()
	long := len(e.Value.Bytes) > cache.MaxValue || (len(e.Value.Bytes) > changelog.PartSize && parts)
	if !plain && !long {
		return AppendVersioned(to, e, flush)
	}
	appendPart := func(part *cache.Change) bool {
		to.Append(Effect, *part)
		err = flush()
		return err == nil
	}
	c := ChangeOf(e)
	if long {
		changelog.Split(&c, appendPart)
		return err
	}
	for operations := range members.Operations(changelog.PartSize / 2) {
		c.Element.Value = cache.Value{Bytes: operations, Form: changelog.FormOperations}
		changelog.Split(&c, appendPart)
		if err != nil {
			break
		}
		c.Replaced = e.Stamp
	}
	return err
}

// AppendVersioned is AppendElement without effects, so that files of version 1 can hold it.
func AppendVersioned(to Sink, e cache.Element, flush func() error) error {
	if !store.IsCollection(&e.Value) {
		to.Append(Stored, ChangeOf(e))
		return flush()
	}
	return appendVersionedParts(to, e, flush)
}

// appendVersionedParts is apart because its loop moves the arguments to the heap.
func appendVersionedParts(to Sink, e cache.Element, flush func() error) error {
	const partSize = 1 << 20 // bounds the memory that the encoding takes
	kind := byte(Stored)
	for part := range collection.PartsOf(e.Value, partSize) {
		e.Value = part.Encoded()
		to.Append(kind, ChangeOf(e))
		kind = FullSyncDone
		if err := flush(); err != nil {
			return err
		}
	}
	return nil
}

// Bytes estimates the size of an export.
func (d *Dataset) Bytes(tombstones bool) int64 {
	const perRecord, perTombstone = 24, 48
	live, dead, bytes := d.Table.Counts()
	if !tombstones {
		dead = 0
	}
	return bytes + int64(live)*perRecord + int64(dead)*perTombstone
}
