// SPDX-License-Identifier: Apache-2.0

package db

import (
	"errors"
	"math"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A light host follows no log. The primary grants it single keys, each as the records of a refill: a byte for the kind,
// and a record of package changelog. An absent key has none.

// Grant passes a key of up to so many bytes to send, under its lock, unless it changes meanwhile. expires is when the key
// or its first field does, or 0. The caller keeps transactions out.
func (d *DB) Grant(now int64, key string, most int, send func(expires int64, records []byte)) {
	rec, found := d.table.Lookup(key)
	found = found && rec.State == cache.Live
	var records grantRecords
	var expires int64
	switch {
	case !found && !d.Complete(): // a tier may have it
		return
	case !found:
	case !rec.Shared, !rec.Live(now), rec.Attr.MaxIdle > 0, rec.Value.Size() > most: // reads elsewhere would not end the idleness
		return
	default:
		expires = expiryOf(&rec)
		journal.AppendElement(&records, rec.Element, true, journal.NoFlush)
	}
	w := d.lock(key, cache.Application)
	defer w.unlock()
	unchanged := w.at.Live() == found && (!found || w.at.Entry.Stamp() == rec.Stamp)
	if unchanged && !d.Sweeping() {
		send(expires, records)
	}
}

func expiryOf(rec *store.Record) int64 {
	end := store.LifeEnd(&rec.Element)
	if store.IsCollection(&rec.Value) && rec.Collection().NextDeadline() != 0 {
		end = min(end, rec.Collection().NextDeadline())
	}
	if end == math.MaxInt64 {
		return 0
	}
	return end
}

// grantRecords is a journal.Sink.
type grantRecords []byte

func (r *grantRecords) Append(kind byte, c cache.Change) {
	*r = changelog.Append(append(*r, kind), &c, 0, changelog.NoOwner)
}

var errGrant = errors.New("a record of another key")

// TakeGranted replaces a key by the records of its grant, and evicts for it. The watchers learn nothing.
func (d *DB) TakeGranted(now int64, key, records string) error {
	d.DropGranted(key)
	defer d.table.Evict()
	for records != "" {
		c, _, rest, err := changelog.Decode(records[1:], changelog.NoOwner, nil)
		if err != nil {
			return err
		}
		if c.Element.Key != key {
			return errGrant
		}
		if err := d.keys.Restore(now, records[0], &c, journal.FullSync); err != nil {
			return err
		}
		records = rest
	}
	return nil
}

// DropGranted removes a key from the memory of a light host.
func (d *DB) DropGranted(key string) {
	hash := d.table.Hash(key)
	d.table.Lock(hash)
	defer d.table.Unlock(hash)
	d.ExpireGranted(key, hash)
}

// ExpireGranted is DropGranted for a caller that has locked the key.
func (d *DB) ExpireGranted(key string, hash uint64) {
	var at store.Cursor
	at.Seek(d.table, key, hash)
	if !at.Absent() {
		d.keys.History.Replaced(key, at.Entry.SharedVersion(), cache.Stamp{})
		at.Drop()
	}
}

// ClearGranted removes all keys from the memory of a light host.
func (d *DB) ClearGranted() {
	d.table.Reset(math.MaxUint64, d.config.Reader.Cleared)
	d.keys.DropParts()
}
