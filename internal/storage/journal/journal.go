// SPDX-License-Identifier: Apache-2.0

// Package journal defines the records that describe keys in files and in full syncs. It exports a
// table as records (export.go), and replays records on a table (restore.go, repeat.go). Package
// persist stores the records.
//
// A journal receives one of two things for each change, whatever its origin: the result, or an
// effect, which describes how to derive the new value from the previous version (a patch, for
// example). Replaying a record involves no decisions, so it depends on neither the time nor peers.
// Expiry and the purging of tombstones are not recorded, because they happen again after a restore.
//
// An export runs concurrently with writes. To reconstruct the table, replay the export and then all
// journal records from before the export began until after it ended. An effect applies only to one
// specific version of its key, so no effect is applied twice.
package journal

import (
	"sync"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A Sink receives records. Append must copy whatever it retains and must not block, because it may
// run under a shard lock.
type Sink interface {
	Append(kind byte, c cache.Change)
}

// The kinds of records. The values are stored in files, so only append to this list.
const (
	Stored = iota + 1 // the key holds this value or tombstone
	Merged            // a delta for the live collection under the key
	// a delta for a collection that was emptied and may have been purged, or a later part of a
	// large collection
	MergedOrCreated
	Range   // a removal of many keys
	Dropped // the key is absent; if a stamp is given, so are all versions up to it
	// a read at the time of the stamp; without a key, a marker written by package backing
	Touched
	// a change relative to another version, or one part of a long value; see changelog.IsEffect
	Effect
)

// ChangesContent reports whether a kind of record changes keys, as opposed to recording a read.
func ChangesContent(kind byte) bool { return kind != Touched }

// A Dataset exports and restores the keys of one database or cache region. Set its exported fields
// before the first use.
type Dataset struct {
	Name            string
	Table           *store.Table
	Clock           *cache.Clock
	Shared          bool // the keys are replicated to other nodes
	SplitLongValues bool // exports may split long strings into Effect records
	HasJournal      bool // the dataset has a journal
	Copies          *Copies
	History         History

	joinMu sync.Mutex
	joiner changelog.Joiner
	// maps key to current stamp for collections that lost members because of damaged files
	salvaged sync.Map
}

// History is implemented by the owner of a Dataset. It provides the state outside the table that
// tiers and merging peers need.
type History interface {
	// Replaced is called under the shard lock after a key's SharedVersion has changed.
	Replaced(key string, before, after cache.Stamp)
	// MergeMembers returns a copy of onto with d applied. at is the stamp time at which d arrived.
	MergeMembers(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection
	// Ranges returns the range tombstones, and RestoreRange replays one range removal.
	Ranges() []cache.Element
	RestoreRange(now int64, op cache.Op, name string, stamp cache.Stamp)
	// OnDisk returns the key's live element from a disk tier. It may be called under the shard
	// lock.
	OnDisk(key string) (cache.Element, bool)
}

// Removal returns the change that removes a key or a range of keys.
func Removal(region string, op cache.Op, key string, s cache.Stamp) cache.Change {
	return cache.Change{Op: op, Region: region, Element: cache.Element{Key: key, Stamp: s, State: cache.Tombstone}}
}

// PutOf returns a put with the key and metadata of a live entry and the given value. The caller
// supplies the value so that the entry's own bytes need not be shared.
func PutOf(e *store.Entry, value string) cache.Change { return putOf(e, e.Key(), value) }

func putOf(e *store.Entry, key, value string) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value, Form: e.Form()},
		Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}}
}

// ChangeOf converts a live element into a put, and a tombstone into a removal.
func ChangeOf(e cache.Element) cache.Change {
	if e.State == cache.Tombstone {
		return cache.Change{Op: cache.Remove, Element: e}
	}
	return cache.Change{Op: cache.Put, Element: e}
}

// Observe advances the clock past the stamps in e, no matter how far in the future they are.
func (d *Dataset) Observe(e *cache.Element) {
	newest := cache.Stamp{Time: changelog.TimeOf(e)}
	d.Clock.Observe(newest.UnixMilli(), newest)
}

// Garbage estimates how many bytes of garbage are produced by writing a value or effect.
func Garbage(v *cache.Value) int {
	const copies = 4                        // one each in the request or frame, the edit, the log and the journal
	const manyMembers, leaves = 1 << 10, 64 // each member may cause a tree leaf to be copied
	if v.Form == changelog.FormOperations && len(v.Bytes) > manyMembers {
		return leaves * min(len(v.Bytes), changelog.PartSize)
	}
	return copies * len(v.Bytes)
}
