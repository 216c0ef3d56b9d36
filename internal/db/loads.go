// SPDX-License-Identifier: Apache-2.0

package db

import (
	"math"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// A Go program can cache a value that it has loaded from its own data source. Loading is not a write: in
// a replicated database, the value is in neither the log nor the files, and stays on this host. It never
// replaces a key of the database, and any change of its key replaces it.

// sourceVersionRetention is how long a database remembers the version that a key has at the data source.
const sourceVersionRetention = 24 * time.Hour

// Ticket returns a ticket for key. Call it before loading the value.
func (d *DB) Ticket(key string) loads.Ticket { return d.invalidations.Ticket(d.table.Hash(key)) }

// Removals returns a counter that increases with each removal of key; see loads.Invalidations.Removals.
func (d *DB) Removals(key string) uint64 { return d.invalidations.Removals(d.table.Hash(key)) }

// Fill caches a value that was loaded after ticket t was taken. It does nothing if the key exists or has
// changed since then, if memory is full, or if version is not 0 and a newer version of the source is
// known. It fails if the key or the value exceeds a limit.
func (d *DB) Fill(now int64, key string, v cache.Value, version uint64, t loads.Ticket) error {
	if err := d.Check(&cache.Command{Op: cache.Put, Key: key, Value: v}); err != nil {
		return err
	}
	hasMemory := d.table.Budget().Admit()
	w := d.lock(key, cache.LocalOnly)
	defer w.End()
	w.by.Now, w.loaded = now, true
	// On a replica, a record that is still on its way may build on a value that has expired by now.
	w.expire(d.table.Horizon(now), math.MaxInt)
	if !hasMemory || w.at.Live() || d.invalidations.IsStale(w.hash, t) || (version != 0 && !d.versions.Raise(now, key, version)) {
		d.rejectedFills.Add(1)
		return nil
	}
	rec := store.Record{Element: cache.Element{Key: key, Value: v, Attr: d.attrs.Default, Stamp: d.keys.NextStamp(now), Accessed: now}}
	if !w.at.Absent() { // The backing tier may not have this removal yet, so remember it.
		rec.Hidden = &store.HiddenVersion{Stamp: w.at.Entry.Stamp(), Attr: d.attrs.Default, State: cache.Tombstone}
	}
	w.at.Put(&rec, now)
	w.change = change{Change: cache.Change{Op: cache.Put, Element: rec.Element}, local: d.keys.Shared}
	w.finishChange(cache.Written)
	d.fills.Add(1)
	return nil
}
