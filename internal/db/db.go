// SPDX-License-Identifier: Apache-2.0

package db

import (
	"fmt"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// A Config configures a DB. Name, Clock and Flushing are required.
type Config struct {
	Name string
	// Table configures the database's table. New adds the hooks for expiry and eviction.
	Table  store.Config
	Clock  *cache.Clock
	Copies *journal.Copies // shared by the regions of a node; may be nil
	Fenced bool            // see journal.Dataset.Fenced

	Log   Log   // nil for a local (unreplicated) database
	Files Files // nil unless the database is persisted
	Tx    *Tx   // shared by all databases with the same command lock; nil without a Log
	// ReleaseGrant is set on a light host, and is called when a key has expired or been evicted there.
	ReleaseGrant func(key string)
	// Flushing is called before all keys are removed, with their number and size. The function it
	// returns is called afterwards, with the stamp of the removal's record.
	Flushing func(keys int, bytes int64) (end func(recorded cache.Stamp))

	// Stages is shared by all databases of a host. Replaced is called if an import has switched to its
	// keys, and has not confirmed that it has saved the previous keys. It gets their number and size,
	// and the stamp of the switch. Only imports need the two fields.
	Stages   *Stages
	Replaced func(keys int, bytes int64, recorded cache.Stamp)
}

// A Log receives the changes made on the primary. Its methods may be called under the lock of a
// shard. They must not retain their arguments, except values that changelog.SharesValue allows.
type Log interface {
	// Append appends a change. head is the already encoded header of the change's record. It returns the
	// record's index, or 0 if the change was dropped because this host is not the primary.
	Append(c *cache.Change, head string) (index uint64)
	// Note logs which client made the next change of the key. It is called before Append if
	// Writer.Note is set.
	Note(key, note string)
	// Announce is called after each change of a key that clients can see, including expiry and
	// eviction, so that light hosts can be told.
	Announce(region, key, note string)
	// TicketOfChange returns the cache.Event.Ticket for the latest change of a key.
	TicketOfChange(key string) (ticket uint64)
	// IsSendingFullSync reports whether this host is sending a full sync to a replica.
	IsSendingFullSync() bool
	// ReplicasAreEqual reports whether every host holds only data that came through the log.
	ReplicasAreEqual() bool
}

// Files writes changes to disk. It is implemented by persist.Journal.
type Files interface {
	// IsDurable reports whether writes are acknowledged only after a sync.
	IsDurable() bool
	journal.Sink
	AppendEncoded(kind byte, c *cache.Change, head string)
}

// A DB is one database. Its methods may be called concurrently.
type DB struct {
	config   Config
	keys     *journal.Dataset
	table    *store.Table
	attrs    *store.Attributes
	watchers *store.Watchers

	// writes holds one reusable Write per shard, guarded by the shard's lock. An entry is nil
	// before its first use.
	writes [store.MaxShards]*Write
	// parts is held while a large value is recorded in several parts, so that the parts of
	// different values do not interleave. It is taken under a shard's lock.
	parts   sync.Mutex
	sweeps  atomic.Int32 // the number of multi-key removals in progress
	partial partialState

	tier atomic.Pointer[Tier] // nil without a backing tier
	// wholeUpTo is a stamp time. Other replicas may have evicted the keys last changed at or before
	// it, so their next change is logged as a whole value.
	wholeUpTo   store.HighWater
	lostEffects func(*journal.Put) // receives partial updates of keys that this replica lacks; may be nil

	invalidations loads.Invalidations
	versions      loads.SourceVersions
	borrower      atomic.Pointer[Borrower] // nil unless the table is lent; see Lend
	// evictedAlone is the stamp time of the newest replicated key that was evicted outside the log.
	evictedAlone store.HighWater

	tierHits, shrunk, fills, rejectedFills atomic.Uint64
}

// New returns an empty DB.
func New(c Config) *DB {
	d := &DB{config: c}
	d.versions.Seed, d.versions.Retention = c.Table.Seed, sourceVersionRetention
	c.Table.Marker = store.ImportMarker
	hooks := &c.Table.Hooks
	hooks.Expire, hooks.Evicted = d.Expire, d.evictedUnlogged
	if tellOtherHosts := hooks.Touched; tellOtherHosts != nil {
		hooks.Touched = func(key string, at int64) {
			d.persistAccess(key, at)
			tellOtherHosts(key, at)
		}
	}
	switch {
	case c.ReleaseGrant != nil:
		d.configureLightTable(&c.Table)
	case c.Log != nil:
		hooks.Lost = d.Evicted
	}
	d.table = store.New(c.Table)
	d.attrs, d.watchers = d.table.Attributes(), d.table.Watchers()
	d.keys = &journal.Dataset{Name: c.Name, Table: d.table, Clock: c.Clock, Shared: c.Log != nil, SplitLongValues: true,
		HasJournal: c.Files != nil, Fenced: c.Fenced, Copies: c.Copies, History: history{d}}
	if c.Log != nil {
		d.table.RememberRemovals() // A client of any host may watch a missing key.
		d.watchers.SetTickets(c.Log.TicketOfChange)
	}
	return d
}

// Stats returns the database's counters.
func (d *DB) Stats() cache.Stats {
	s := cache.Stats{AuxHits: d.tierHits.Load(), Shrunk: d.shrunk.Load(), Fills: d.fills.Load(), RejectedFills: d.rejectedFills.Load()}
	d.table.AddStats(&s)
	return s
}

// Dataset returns the database's keys, for exporting them.
func (d *DB) Dataset() *journal.Dataset { return d.keys }

// Tx returns Config.Tx. It returns nil while the database has a tier, because a write to a tier
// cannot be undone.
func (d *DB) Tx() *Tx {
	if !d.HasAllKeys() {
		return nil
	}
	return d.config.Tx
}

// HasAllKeys reports whether memory holds all keys, that is, there is no tier. A collection is then
// limited only by memory, and a string by changelog.MaxString.
func (d *DB) HasAllKeys() bool { return d.tier.Load() == nil }

// Sweeping reports whether a removal of many keys is in progress. The log shows such a removal only
// after it has finished.
func (d *DB) Sweeping() bool { return d.sweeps.Load() > 0 }

// Check returns an error if a write exceeds the limits. It also decodes a collection value. Callers
// test the error for cache.ErrKey and cache.ErrTooLarge.
func (d *DB) Check(c *cache.Command) error {
	if err := d.check(c); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(d.keys.Name), err)
	}
	return nil
}

func (d *DB) check(c *cache.Command) error {
	// Edits and strings may be larger than the store's general limit, because the log splits them
	// into parts.
	size, limit := 0, changelog.MaxString
	switch held := c.Value.Held.(type) {
	case *collection.Edit:
		size, limit = held.Size(), changelog.MaxParted-cache.MaxKey
	case *journal.Source:
	default:
		if c.Value.Form != cache.FormBytes {
			return store.Check(c)
		}
		size = len(c.Value.Bytes)
	}
	if err := store.Check(&cache.Command{Op: c.Op, Key: c.Key, Attr: c.Attr}); err != nil {
		return err
	}
	if size > limit {
		return store.TooLarge("value", size, limit)
	}
	// A tier cannot store such large values, so with a tier the store's general limit applies.
	if d.HasAllKeys() {
		return nil
	}
	if err := store.Check(c); err != nil {
		return fmt.Errorf("%w; a key has at most 64 MiB with a Valkey tier", err)
	}
	return nil
}

// CopiesFrom reports whether a put to d can copy the value v from other by reference, as a
// journal.Source, so that the log need not carry the value.
func (d *DB) CopiesFrom(other *DB, v *cache.Value) bool {
	alike := d.keys.Copies == other.keys.Copies && d.keys.Shared == other.keys.Shared
	return alike && d.HasAllKeys() && other.HasAllKeys() && v.Size() >= minPatched && v.Form != cache.FormHash
}

// Source returns a put value that refers to the element e of this database, for copying e to
// another key. ok is false if other hosts may not have e.
func (d *DB) Source(e cache.Element) (v cache.Value, ok bool) {
	rec, found := d.table.Lookup(e.Key)
	return (&journal.Source{From: d.keys, Element: e}).Value(), found && rec.Shared == d.keys.Shared
}

// IsRelaxed reports whether the database has files, and its writes do not wait until those are synced.
func (d *DB) IsRelaxed() bool {
	return d != nil && d.config.Files != nil && !d.config.Files.IsDurable()
}
