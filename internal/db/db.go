// SPDX-License-Identifier: Apache-2.0

package db

import (
	"fmt"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A Config is what a DB is made from. Dataset, Reader and Flushing are required.
type Config struct {
	Dataset *journal.Dataset
	Reader  Reader
	Log     Log   // nil for a local database
	Files   Files // nil unless it is kept in files
	Tx      *Tx   // shared by the databases that have one gate; nil without a Log
	Tiered  bool  // a key that memory lacks may be in a tier
	// Flushing precedes a removal of everything, which is so many keys and bytes. Its result follows it, with the stamp
	// of the record.
	Flushing func(keys int, bytes int64) (end func(recorded cache.Stamp))
}

// A Log takes the changes of the primary. It keeps nothing but what changelog.SharesValue allows, and
// may be called under the lock of a shard.
type Log interface {
	// Append is also given the portable head of the change's record.
	Append(c *cache.Change, head string)
	// Note precedes a change whose Writer has a note.
	Note(key, note string)
	// Announce follows each change of a key that clients can see, also an expiry or an eviction.
	Announce(region, key, note string)
	// IsSendingFullSync reports whether another copy is being refilled from this one.
	IsSendingFullSync() bool
	// CopiesAreEqual reports whether every host holds only what the log has given it.
	CopiesAreEqual() bool
}

// Files is a persist.Journal.
type Files interface {
	journal.Sink
	AppendEncoded(kind byte, c *cache.Change, head string)
}

// A Reader keeps what depends on the keys beside the log: tiers, loads that are under way, and a digest.
type Reader interface {
	// Follows reports whether Changed and journal.History.Replaced have to be called at present.
	Follows() bool
	// Changed follows a change, under the lock of its key if it has one. e is the entry that a put has written.
	Changed(now int64, kind cache.EventKind, origin cache.Origin, c *cache.Change, e *store.Entry)
	// Removing precedes a removal of many keys. Cleared follows one that has emptied the table, under its locks.
	Removing(now int64, op cache.Op, name string, stamp cache.Stamp)
	Cleared()
	// Generation is that of cache.Command.SeenGeneration.
	Generation(key string) uint64
}

// A DB is one database. Its methods may be called concurrently.
type DB struct {
	config   Config
	keys     *journal.Dataset
	table    *store.Table
	attrs    *store.Attributes
	watchers *store.Watchers

	writes  [store.MaxShards]*Write // each belongs to the holder of its shard's lock; nil before the first use
	parts   sync.Mutex              // keeps the parts of different puts from mixing; taken under the lock of a shard
	sweeps  atomic.Int32            // see Sweeping
	partial partialState

	tiered      atomic.Bool        // Config.Tiered, until SetTiered changes it
	wholeUpTo   store.HighWater    // see LogWholeUpTo
	lostEffects func(*journal.Put) // see PassLostEffects
}

// New returns the engine of a table.
func New(c Config) *DB {
	t := c.Dataset.Table
	d := &DB{config: c, keys: c.Dataset, table: t, attrs: t.Attributes(), watchers: t.Watchers()}
	d.SetTiered(c.Tiered)
	return d
}

// Dataset returns the keys, for an export.
func (d *DB) Dataset() *journal.Dataset { return d.keys }

// Tx returns that of the Config. It is nil beside a tier, which cannot take a write back.
func (d *DB) Tx() *Tx {
	if d.tiered.Load() {
		return nil
	}
	return d.config.Tx
}

// Complete reports whether memory has all keys. Only memory then bounds a collection, and a string has up to
// changelog.MaxString bytes.
func (d *DB) Complete() bool { return !d.tiered.Load() }

// Sweeping reports whether many keys are being removed, which the log shows only afterwards.
func (d *DB) Sweeping() bool { return d.sweeps.Load() > 0 }

// Check tests a write against the limits, and decodes its collection. Callers branch on cache.ErrKey and cache.ErrTooLarge.
func (d *DB) Check(c *cache.Command) error {
	if err := d.check(c); err != nil {
		return fmt.Errorf("%s in %s: %w", c.Op, textfmt.Region(d.keys.Name), err)
	}
	return nil
}

func (d *DB) check(c *cache.Command) error {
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
	if !d.tiered.Load() {
		return nil
	}
	if err := store.Check(c); err != nil {
		return fmt.Errorf("%w; a key has at most 64 MiB with a disk or remote tier", err)
	}
	return nil
}

// CopiesFrom reports whether a put may have a journal.Source with a value of another database.
func (d *DB) CopiesFrom(other *DB, v *cache.Value) bool {
	alike := d.keys.Copies == other.keys.Copies && d.keys.Shared == other.keys.Shared
	return alike && d.Complete() && other.Complete() && v.Size() >= minPatched && v.Form != cache.FormHash
}

// Source returns the value of a put that copies an element of this database, unless other hosts may lack that.
func (d *DB) Source(e cache.Element) (v cache.Value, ok bool) {
	rec, found := d.table.Lookup(e.Key)
	return (&journal.Source{From: d.keys, Element: e}).Value(), found && rec.Shared == d.keys.Shared
}
