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
	"sync/atomic"

	"lateral/internal/base/cache"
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
	// MergedOrCreated is a delta that creates the collection if the key has none. It is used for a
	// collection that was emptied and may have been purged, and for the later parts of a large
	// collection.
	MergedOrCreated
	Range // a removal of many keys
	// the key was deleted without a tombstone; a stamp limits this to versions up to it
	Dropped
	// Touched records a read, at the time of the stamp. Without a key, it is a marker written by
	// package backing.
	Touched
	// Effect is a change relative to another version, or one part of a long value. See
	// changelog.IsEffect.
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
	HasJournal      bool // the dataset's changes are written to a journal
	Fenced          bool // stamps serve as fencing tokens; see fence.go
	Copies          *Copies
	History         History

	newest store.HighWater       // the time of the newest stamp; 0 unless Fenced is set
	stage  atomic.Pointer[stage] // nil unless an import is running

	joinMu sync.Mutex
	joiner changelog.Joiner
	// salvaged lists the collections that lost members because of damaged files. It maps each key
	// to its current stamp.
	salvaged sync.Map
}

// History is implemented by the owner of a Dataset. It provides the state outside the table that
// disk tiers and merges need.
type History interface {
	// Replaced is called under the shard lock after a key was restored. before and after are the
	// key's old and new version, as replicas compare it (store.Entry.SharedVersion).
	Replaced(key string, before, after cache.Stamp)
	// MergeMembers returns a copy of the given collection with the delta d applied. The last
	// argument is the stamp time at which d arrived.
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
// supplies the value, because taking it from the entry would keep later writes from modifying it in
// place.
func PutOf(e *store.Entry, value string) cache.Change { return putOf(e, e.Key(), value, e.Attr()) }

func putOf(e *store.Entry, key, value string, attr *cache.Attributes) cache.Change {
	return cache.Change{Op: cache.Put, Element: cache.Element{Key: key, Value: cache.Value{Bytes: value, Form: e.Form()},
		Attr: attr, Stamp: e.Stamp(), Accessed: e.LastAccess()}}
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
	if d.Fenced {
		d.newest.Raise(newest.Time)
	}
}

// Garbage estimates how many bytes of garbage are produced by writing a value or effect.
func Garbage(v *cache.Value) int {
	const copies = 4 // one each in the request or frame, the edit, the log and the journal
	// in a large write, each member may copy a whole leaf, so garbage is 64 times the size
	const manyMembers, leaves = 1 << 10, 64
	if v.Form == changelog.FormOperations && len(v.Bytes) > manyMembers {
		return leaves * min(len(v.Bytes), changelog.PartSize)
	}
	return copies * len(v.Bytes)
}
