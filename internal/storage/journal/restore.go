// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// An Origin is where records come from.
type Origin uint8

// The origins.
const (
	FullSync Origin = iota // an export of the primary, whose records replace what the log has made so far
	Files                  // a snapshot, and then the journal
	// Damaged is Files after records have been lost. The change of a collection is kept although earlier members are
	// missing, because the other keys of that transaction are kept too.
	Damaged
)

// Restore repeats a record, and passes nothing on. It keeps no string of the change. In a refill, ErrNoBase says that
// the first part of a collection has been evicted meanwhile.
func (d *Dataset) Restore(now int64, kind byte, c *cache.Change, from Origin) error {
	e := &c.Element
	if from != FullSync {
		d.Table.SetRestoring(true)
	}
	d.Table.Budget().Allocated(Garbage(&e.Value))
	d.Table.Budget().Pace()
	if kind == Touched {
		d.Table.RecordAccess(now, e.Key, e.Stamp.UnixMilli())
		return nil
	}
	d.Observe(e)
	if kind == Range {
		d.History.RestoreRange(now, c.Op, strings.Clone(e.Key), e.Stamp)
		return nil
	}
	isEffect := kind == Effect && changelog.IsEffect(c)
	if (!isEffect && (kind < Stored || kind > Touched)) || e.Key == "" {
		return fmt.Errorf("a record of the unknown kind %d, or without a key", kind)
	}
	p := Put{Change: *c}
	if isEffect {
		complete, err := d.Prepare(&p)
		if !complete && from != FullSync {
			return nil // if the journal has begun amid the parts, the snapshot has the value
		}
		if !complete {
			return err
		}
	}
	if e.Value.Form == changelog.FormCopy {
		defer d.NoteCopy(e.Key)
	}
	var at store.Cursor
	hash := d.Table.Hash(e.Key)
	d.Table.Lock(hash)
	defer d.Table.Unlock(hash)
	at.Seek(d.Table, e.Key, hash)
	before := at.Entry.SharedVersion()
	defer at.EvictIfOversized()
	defer func() { d.History.Replaced(e.Key, before, at.Entry.SharedVersion()) }()
	if isEffect {
		return d.restoreEffect(&at, &p, now, from)
	}
	return d.restoreResult(&at, kind, e, now, from)
}

// EndRestore follows the last record of the files.
func (d *Dataset) EndRestore() {
	d.Table.SetRestoring(false)
	d.DropParts()
	d.salvaged.Clear()
}

func (d *Dataset) restoreResult(at *store.Cursor, kind byte, e *cache.Element, now int64, from Origin) error {
	if from != FullSync && at.Live() && !e.Stamp.IsZero() && e.Stamp.Before(at.Entry.Stamp()) {
		return nil // the journal may be unable to make that version again: see Copies
	}
	rec := store.Record{Element: *e, Shared: d.Shared}
	if store.IsCollection(&e.Value) {
		members, err := d.restoredCollection(at, kind, e, from)
		if members == nil {
			return err
		}
		rec.Value = members.Value()
		if (kind == FullSyncDone || (kind == Merged && from == Damaged)) && members.Len() == 0 {
			rec.State = cache.Tombstone
		}
	}
	switch attrs := d.Table.Attributes(); {
	case kind == Dropped || (rec.State != cache.Live && !rec.Shared):
		at.Drop()
		return nil
	case rec.State == cache.Live:
		rec.Attr = attrs.Of(e.Attr)
	default:
		rec.Attr = attrs.ForTombstone(e.Attr)
	}
	at.Put(&rec, now)
	return nil
}

// restoredCollection returns the collection after a record, or nil if the record does not apply.
func (d *Dataset) restoredCollection(at *store.Cursor, kind byte, e *cache.Element, from Origin) (*collection.Collection, error) {
	delta, err := collection.Decode(e.Value.Bytes)
	if err != nil {
		return nil, err
	}
	var onto *collection.Collection
	if kind != Stored && !at.Absent() {
		prev := at.Entry.Record()
		onto = prev.Collection()
	}
	switch {
	case onto != nil && onto.Kind() == delta.Kind():
	case kind == Merged && from != Damaged:
		return nil, nil // the snapshot is later than the end of that collection
	case kind == FullSyncDone && from == FullSync && onto == nil:
		return nil, ErrNoBase
	default:
		onto = collection.Empty(delta.Kind())
	}
	return d.History.MergeMembers(onto, delta, e.Stamp.Time), nil
}

func (d *Dataset) restoreEffect(at *store.Cursor, p *Put, now int64, from Origin) (err error) {
	e, base := &p.Element, p.Base()
	if at.Absent() && !base.IsZero() {
		d.Reload(at, e.Key, now)
	}
	var held cache.Stamp
	if !at.Absent() {
		held = at.Entry.Stamp()
	}
	if from != FullSync && e.Stamp.Before(held) {
		return nil
	}
	lacks := !base.IsZero() && (held != base || !at.Live())
	if from == Damaged {
		err = d.salvage(at, p, now, lacks, held)
	} else {
		err = d.Repeat(at, p, now)
	}
	switch {
	case err == nil, err != ErrNoBase && from != Damaged:
		return err
	case from != FullSync && held == e.Stamp: // the snapshot has its result
		return nil
	case from == Files && lacks && !held.IsZero() && held.Before(base): // records are missing
		return err
	}
	at.Drop() // in files the key is gone later
	if from == FullSync {
		return err
	}
	return nil
}

// salvage is Repeat for damaged files. It keeps a collection with whatever is left of it.
func (d *Dataset) salvage(at *store.Cursor, p *Put, now int64, lacks bool, held cache.Stamp) error {
	e := &p.Element
	version, _ := d.salvaged.Load(e.Key)
	if !lacks && version != p.Replaced {
		return d.Repeat(at, p, now)
	}
	if e.Value.Form != changelog.FormOperations || (lacks && held == e.Stamp) {
		if !lacks {
			d.salvaged.Store(strings.Clone(e.Key), e.Stamp)
		}
		return d.Repeat(at, p, now)
	}
	d.salvaged.Store(strings.Clone(e.Key), e.Stamp)
	var rec store.Record
	if !at.Absent() {
		rec = at.Entry.Record()
	}
	value, err := p.replayed(&rec.Element, (*collection.Collection).Salvage)
	if err == nil {
		element := cache.Element{Key: e.Key, Value: value, Attr: d.Table.Attributes().Of(e.Attr), Stamp: e.Stamp, Accessed: e.Accessed}
		at.Put(&store.Record{Element: element, Shared: d.Shared}, now)
	}
	return err
}
