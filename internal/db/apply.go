// SPDX-License-Identifier: Apache-2.0

package db

import (
	"iter"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Apply executes a put, a removal, a take or a TTL change. It fails only if Check fails, and has changed
// nothing in that case.
func (d *DB) Apply(by *Writer, c *cache.Command) (rep cache.Reply, err error) {
	if err := d.Check(c); err != nil {
		return rep, err
	}
	if removesMany(c.Op, c.Key) {
		d.table.CountRangeRemoval()
		return d.removeMany(by, cache.Application, &change{Change: journal.Removal("", c.Op, c.Key, d.keys.NextStamp(by.Now))}), nil
	}
	w := d.Begin(by, c.Key)
	rep = w.apply(c)
	w.End()
	if source, ok := c.Value.Held.(*journal.Source); ok {
		d.keys.NoteCopy(c.Key)
		d.persistCopiedValue(source, c.Key)
	}
	return rep, nil
}

// apply executes a single-key command on the locked key, after checking its conditions.
func (w *Write) apply(c *cache.Command) (rep cache.Reply) {
	rep.Found = w.at.Live()
	exists := c.Op == cache.PutIfAbsent && rep.Found
	if exists || w.conflicts(c) {
		if !w.at.Absent() {
			rep.Element = w.at.Entry.Record().Element
		}
		rep.Conflict, rep.Stamp = !exists, rep.Element.Stamp
		return rep
	}
	switch c.Op {
	case cache.Remove:
		if w.removesNothing() {
			return rep
		}
		return cache.Reply{Found: rep.Found, Stamp: w.removeAtVersion(c.Value)}
	case cache.Take:
		if rep.Found {
			rep.Element = w.at.Entry.Record().Element
			rep.Stamp = rep.Element.Stamp
			w.remove()
		}
		return rep
	case cache.Expire:
		return w.setTTL(c)
	}
	return cache.Reply{Stamp: w.put(c)}
}

// conflicts reports whether the key has a different version than a conditional write expects.
func (w *Write) conflicts(c *cache.Command) bool {
	switch e := w.at.Entry; {
	case w.at.Live():
		return (c.Seen != nil && *c.Seen != e.Stamp()) || (c.SeenAttr != nil && *c.SeenAttr != *e.Attr())
	case c.Seen == nil:
		return false
	case c.SeenGeneration != 0:
		return w.db.Generation(w.key) != c.SeenGeneration
	}
	return !c.Seen.IsZero()
}

// put stores the command's value and returns the new stamp. Where possible, it logs something
// shorter than the value: the operations on a collection, a reference to the source of a copied
// key, or the changed bytes of a string.
func (w *Write) put(c *cache.Command) (stamp cache.Stamp) {
	// A flat hash cannot express the TTLs of fields, so the put becomes an edit if the key has any.
	if c.Value.Form == cache.FormHash && w.at.Live() && w.at.Entry.Form() == cache.FormCollection {
		old := w.at.Entry.Record()
		c.Value = old.Collection().KeepingTTLs(c.Value)
	}
	if edit, ok := c.Value.Held.(*collection.Edit); ok {
		return w.putEdit(edit, c.Attr)
	}
	stamp = w.beginChange(saveWhole)
	value, how, whole := c.Value, c.Value, c.Whole
	if source, ok := c.Value.Held.(*journal.Source); ok {
		value, how = source.Copy(stamp), cache.Value{Bytes: source.Effect(), Form: changelog.FormCopy}
		whole = value.Bytes
		w.change.Replaced, w.change.standalone = cache.Stamp{}, !source.From.HasJournal
	} else if mayContinue(c.Depends) && w.db.isRecorded() && !w.logsWhole {
		how = w.patchFor(value)
	}
	w.storeAny(value, whole, c.Attr, stamp)
	w.finishPut(how)
	return stamp
}

// mayContinue reports whether a write of this kind may produce a value that resembles the previous
// one, or is mostly zeros. It is then worth trying to log only the changed bytes.
func mayContinue(d cache.Dependency) bool { return d != cache.Independent && d != cache.Locks }

// storeAny stores a value of any type. attr are the attributes as given in a command, and may be
// nil.
func (w *Write) storeAny(v cache.Value, whole string, attr *cache.Attributes, stamp cache.Stamp) {
	attr = w.attributes(attr, stamp)
	if store.IsCollection(&v) {
		attr = w.db.attrs.ForCollection(&cache.Element{Attr: attr, Stamp: stamp}, true)
	}
	w.store(v, whole, attr, stamp)
}

// patchFor returns a patch that turns the key's current string into v. It returns v itself if a
// patch is not possible or would not be shorter.
func (w *Write) patchFor(v cache.Value) cache.Value {
	old, isText := w.Text()
	if v.Form != cache.FormBytes || len(v.Bytes) < max(minPatched, len(old)) || isText != w.at.Live() {
		return v
	}
	patch := changelog.AppendDifference(changelog.BeginPatch(nil, len(v.Bytes)), old, v.Bytes)
	if len(patch) >= len(v.Bytes) {
		return v
	}
	return cache.Value{Bytes: borrow.String(patch), Form: changelog.FormPatch}
}

// setTTL executes a cache.Expire command. The value keeps its stamp. If the key is not in memory,
// setTTL first stores the element that the command fetched from a tier.
func (w *Write) setTTL(c *cache.Command) cache.Reply {
	fetched := !w.at.Live()
	if fetched {
		stored := w.storeFetched(c)
		if !stored {
			return cache.Reply{}
		}
	}
	w.renew(c.Attr, fetched)
	return cache.Reply{Found: true, Stamp: w.at.Entry.Stamp()}
}

// SetTTL sets the key's TTL from attr, if the key holds a string or a collection. If it returns
// false, nothing has changed and the caller must use Apply.
func (w *Write) SetTTL(attr *cache.Attributes) (done bool) {
	if !w.heldByAllReplicas() || (w.at.Entry.Form() != cache.FormBytes && w.at.Entry.Form() != cache.FormCollection) {
		return false
	}
	w.renew(attr, false)
	return true
}

// renew sets the key's TTL and publishes the change. fetched says that the value has just been
// loaded from a tier.
func (w *Write) renew(attr *cache.Attributes, fetched bool) {
	w.saveTTL()
	life := cache.Element{Stamp: w.beginChange(alreadySaved)}
	life.Attr = w.attributes(attr, life.Stamp)
	e := w.at.Entry
	w.restamp(e.Stamp(), e.AttrIn(new(cache.Attributes)).WithLife(&life))
	how := cache.Value{Form: changelog.FormTTL}
	if fetched || !w.heldByAllReplicas() || w.logsWhole { // Other replicas may not have the value, so publish all of it.
		w.change.Replaced, how = cache.Stamp{}, wholeValue(e)
		w.change.local = !w.heldByAllReplicas()
	}
	w.finishPut(how)
}

// storeFetched puts into memory the element that a command has read from a tier. It returns false
// if the element has expired or been superseded since.
func (w *Write) storeFetched(c *cache.Command) (stored bool) {
	rec := store.Record{Element: cache.Element{Key: w.key, Value: c.Value, Attr: c.SeenAttr, Stamp: c.Stamp, Accessed: c.Accessed}}
	if c.SeenAttr == nil || c.Stamp.IsZero() || !rec.Live(w.by.Now) {
		return false
	}
	if !w.at.Absent() && !w.at.Entry.Stamp().Before(c.Stamp) {
		if c.SeenGeneration == 0 {
			return false
		}
		// Memory has a newer entry, although the key has not been written since the command read
		// it. That entry must be a tombstone from a reader that found the key expired at a later
		// time (see tombstoneExpired). Override it with a new stamp.
		rec.Stamp = w.db.keys.NextStamp(w.by.Now)
	}
	rec.Shared = w.db.keys.Shared
	w.saveWhole()
	w.at.Put(&rec, w.by.Now)
	return true
}

// wholeValue returns the entry's complete value in the form used in the log.
func wholeValue(e *store.Entry) cache.Value {
	rec := e.Record()
	if members := rec.Collection(); members != nil {
		return cache.Value{Bytes: operationsOf(members), Form: changelog.FormOperations}
	}
	return rec.Value
}

// persistCopiedValue writes the whole value of a copied key to the files if the source key has been
// overwritten since the copy. The files store a copy as a reference to its source, and could not
// replay it if the overwrite were recorded first. This can happen only in a local database, through
// an API other than Redis.
func (d *DB) persistCopiedValue(s *journal.Source, key string) {
	if d.config.Files == nil || d.config.Log != nil {
		return
	}
	if source, _ := s.From.Table.Lookup(s.Element.Key); source.Stamp == s.Element.Stamp {
		return
	}
	w := d.lock(key, cache.Application)
	defer w.unlock()
	if w.at.Live() {
		d.persistWholeValue(w.at.Entry.Record().Element)
	}
}

func removesMany(op cache.Op, key string) bool {
	return op == cache.RemoveAll || op == cache.RemoveGroup || op == cache.RemoveTag || (op == cache.Remove && cache.IsPrefix(key))
}

// removeMany removes all keys, or those of a group, prefix or tag. It spares keys with a later
// stamp than the removal, because their writes may precede the removal in the log.
//
// Removing all keys takes constant time, unless there is such a later write. Any other removal
// locks one shard at a time, so readers do not see it as atomic.
func (d *DB) removeMany(by *Writer, origin cache.Origin, c *change) cache.Reply {
	d.sweeps.Add(1)
	defer d.sweeps.Add(-1)
	d.table.NoteChangeOfAll()
	keys, bytes := d.table.Len(), d.keys.Bytes(false)
	op, name, stamp := c.Op, c.Element.Key, c.Element.Stamp
	d.invalidations.AddAll(d.table, by.Now)
	d.table.Forgot().Raise(stamp.Time)
	if by.InTx {
		d.config.Tx.touchAll()
	} else if op == cache.RemoveAll {
		defer d.config.Flushing(keys, bytes)(stamp)
	}
	// To remove all keys, try resetting the table. Otherwise, or if that is not possible, visit
	// every entry.
	var count int
	var dropped iter.Seq[store.Record]
	if op == cache.RemoveAll {
		count, dropped = d.table.Reset(stamp.Time, d.cleared)
	}
	if dropped == nil {
		count, dropped = d.sweep(op, name, stamp, by.InTx)
	}
	// Publish the removal. A transaction publishes it only at the commit, and keeps the removed
	// entries for a rollback.
	c.Region, c.found, c.caller, c.origin, c.extent = d.keys.Name, count > 0, by.Caller, origin, by.Extent
	d.tellTier(cache.Removed, origin, &c.Change, nil)
	if by.InTx {
		d.config.Tx.addRemoval(heldChange{change: *c, db: d, keys: keys, bytes: bytes}, dropped)
	} else {
		d.publish(c)
	}
	return cache.Reply{Count: count, Found: count > 0, Stamp: stamp}
}

// sweep removes the entries that op and name select and that are older than stamp, and returns how
// many were live. If keep is true, it also returns the removed entries.
func (d *DB) sweep(op cache.Op, name string, stamp cache.Stamp, keep bool) (count int, _ iter.Seq[store.Record]) {
	var dropped []store.Record
	inRange := func(e *store.Entry) bool {
		// A loaded value has a stamp from this host's clock, which says nothing about its order.
		isOlder := e.OrderStamp().Before(stamp) || e.IsShared() != d.keys.Shared
		return isOlder && store.InRange(op, name, e.Key(), e.AttrIn(new(cache.Attributes)))
	}
	d.table.SweepSome(inRange, func(rec *store.Record) store.Verdict {
		if rec.State == cache.Live {
			count++
		}
		if keep {
			dropped = append(dropped, *rec)
		}
		if op == cache.RemoveTag && rec.Shared && d.table.TierPosition().Lacks(rec.Key, rec.Stamp.Time) {
			// The tier may have an older version without the tag, which must stay hidden.
			return store.Tombstone
		}
		d.keys.History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
		return store.Drop
	})
	return count, slices.Values(dropped)
}

// ObserveStamp makes all later writes get stamps after s.
func (d *DB) ObserveStamp(s cache.Stamp) {
	d.keys.Observe(&cache.Element{Attr: &cache.DefaultAttributes, Stamp: s})
}
