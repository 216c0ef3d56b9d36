// SPDX-License-Identifier: Apache-2.0

package db

import (
	"errors"
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// A light host does not follow the log. Instead, the primary grants it individual keys to cache. A
// granted key is sent as full sync records, each consisting of a byte for the kind and a record of
// package changelog. A grant for a missing key has no records.

// Grant encodes a key for a light host to cache, and calls send with the result, under the lock of
// the key. expires is the expiry time of the key or of its first field to expire, or 0. send is not
// called if the value is larger than maxBytes, cannot be cached, or changes while it is being
// encoded. The caller must keep transactions from running.
func (d *DB) Grant(now int64, key string, maxBytes int, send func(expires int64, records []byte)) {
	rec, found := d.table.Lookup(key)
	found = found && rec.State == cache.Live
	var records grantRecords
	var expires int64
	switch {
	case !found && !d.HasAllKeys(): // A tier may have the key, so its absence cannot be granted.
		return
	case !found:
	// A key with an idle timeout is not granted, because reads on the light host would not reset
	// that timeout.
	case !rec.Shared, !rec.Live(now), rec.Attr.MaxIdle > 0, rec.Value.Size() > maxBytes:
		return
	default:
		expires = expiryOf(&rec)
		journal.AppendElement(&records, rec.Element, true, journal.NoFlush)
	}
	// The key was encoded without its lock, so check that it is unchanged.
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

// grantRecords is a journal.Sink that collects the records of a grant.
type grantRecords []byte

func (r *grantRecords) Append(kind byte, c cache.Change) {
	*r = changelog.Append(append(*r, kind), &c, 0, changelog.NoOwner)
}

var errGrant = errors.New("a record of another key")

// TakeGranted stores a granted key on a light host, replacing any old value, and evicts other keys
// if necessary. Watchers are not notified.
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
	d.expireGranted(key, hash)
}

// expireGranted removes a key from the memory of a light host. The caller holds the lock of the
// key's shard.
func (d *DB) expireGranted(key string, hash uint64) {
	var at store.Cursor
	at.Seek(d.table, key, hash)
	if !at.Absent() {
		d.keys.History.Replaced(key, at.Entry.SharedVersion(), cache.Stamp{})
		at.Drop()
	}
}

// ClearGranted removes all keys from the memory of a light host.
func (d *DB) ClearGranted() {
	d.table.Reset(math.MaxUint64, d.cleared)
	d.keys.DropParts()
}

// configureLightTable configures the table of a light host to release its grant whenever a key
// expires or is evicted.
func (d *DB) configureLightTable(c *store.Config) {
	c.HasCopies, c.Marker = true, ""
	c.Hooks.Expire = func(_ int64, key string, hash uint64, _ int) {
		d.config.ReleaseGrant(key)
		d.expireGranted(key, hash)
	}
	c.Hooks.Evicted = func(rec store.Record) (leavesMarker bool) {
		d.config.ReleaseGrant(rec.Key)
		d.keys.History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
		return false
	}
}
