// SPDX-License-Identifier: Apache-2.0

// Package journal has the records by which files and refills describe keys. It reads a table into records
// (export.go), and repeats records on a table (restore.go, repeat.go). Package persist stores them.
//
// A journal gets the result or the effect of each change, whatever its origin. Repeating it decides nothing, so that
// depends on neither time nor peers. Expiry and the purging of tombstones are left out, since they happen again.
//
// An export reads while the table is written. Its records, followed by all records of the journal from before its
// beginning to beyond its end, give the table's state. An effect applies to one version of its key, so none is applied
// twice.
package journal

import (
	"sync"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Sink copies what it needs of a record. Append must not block, and may run under the lock of a shard.
type Sink interface {
	Append(kind byte, c cache.Change)
}

// The kinds of records. They are stored: only append to this list.
const (
	Stored       = iota + 1 // the key holds this value or tombstone
	Merged                  // a delta of the live collection that the key holds
	FullSyncDone            // a delta of an emptied collection, which may have been purged
	Range                   // a removal of many keys
	Dropped                 // the key holds nothing; with a stamp, no version up to that
	Touched                 // an access, at the time of the stamp; without a key, a note of package backing
	Effect                  // see changelog.IsEffect
)

// ChangesContent reports whether a kind of record is more than an access.
func ChangesContent(kind byte) bool { return kind != Touched }

// A Dataset is the keys of one database or cache region, as records describe them. Set its exported fields before the
// first use.
type Dataset struct {
	Name    string
	Table   *store.Table
	Clock   *cache.Clock
	Shared  bool // other nodes hold the same versions
	Parts   bool // its records may be effects
	Kept    bool // it has a journal
	Copies  *Copies
	History History

	joinMu   sync.Mutex
	joiner   changelog.Joiner
	salvaged sync.Map // the version by key of the collections of which damaged files have lost a part
}

// History is what the owner of a Dataset knows beyond its table, for the sake of tiers and of peers that merge.
type History interface {
	// Replaced follows a change of the SharedVersion of a key, under its lock.
	Replaced(key string, before, after cache.Stamp)
	// MergeMembers returns a collection with a delta applied that has arrived at a version time.
	MergeMembers(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection
	// Ranges returns the removals of many keys that are remembered, and RestoreRange repeats one.
	Ranges() []cache.Element
	RestoreRange(now int64, op cache.Op, name string, stamp cache.Stamp)
	// OnDisk returns the live element of a key that a disk tier has. It may run under the lock of the key.
	OnDisk(key string) (cache.Element, bool)
}

// Removal returns the change that removes a key, or many.
func Removal(region string, op cache.Op, key string, s cache.Stamp) cache.Change {
	return cache.Change{Op: op, Region: region, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
}

// PutOf returns a live entry as a put of a value, without sharing the entry's own.
func PutOf(e *store.Entry, value string) cache.Change { return putOf(e, e.Key(), value) }

func putOf(e *store.Entry, key, value string) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value, Form: e.Form()},
		Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}}
}

// ChangeOf returns the put of an element, or the removal of a tombstone.
func ChangeOf(e cache.Element) cache.Change {
	if e.State == cache.Tombstone {
		return cache.Change{Op: cache.Remove, Element: e}
	}
	return cache.Change{Op: cache.Put, Element: e}
}

// Observe has all later stamps follow those of an element, however far ahead they are.
func (d *Dataset) Observe(e *cache.Element) {
	newest := cache.Stamp{Time: changelog.TimeOf(e)}
	d.Clock.Observe(newest.UnixMilli(), newest)
}

// Garbage estimates what the write of an effect or a value leaves.
func Garbage(v *cache.Value) int {
	const copies = 4                        // in the request or frame, the edit, the log and the journal
	const manyMembers, leaves = 1 << 10, 64 // each member may move a leaf
	if v.Form == changelog.FormOperations && len(v.Bytes) > manyMembers {
		return leaves * min(len(v.Bytes), changelog.PartSize)
	}
	return copies * len(v.Bytes)
}
