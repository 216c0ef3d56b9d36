// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// orphans holds the changes of one database that may be neither in the table nor in Valkey: the
// partial updates of keys that this host does not hold, and the evicted values in old files (see
// notes.go). A host keeps an orphan until Valkey has it, and the primary applies the orphan to the
// version in Valkey.
type orphans struct {
	mu    sync.Mutex // guards byKey
	byKey map[string][]cache.Change
}

func (o *orphans) keep(c cache.Change) {
	e := &c.Element
	e.Key, e.Value.Bytes = strings.Clone(e.Key), strings.Clone(e.Value.Bytes)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byKey == nil {
		o.byKey = map[string][]cache.Change{}
	}
	o.byKey[e.Key] = append(o.byKey[e.Key], c)
}

func (o *orphans) of(key string) []cache.Change {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.byKey[key]
}

func (o *orphans) all() map[string][]cache.Change {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.byKey)
}

func (o *orphans) dropStored(p *store.Position) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for key, changes := range o.byKey {
		o.byKey[key] = slices.DeleteFunc(slices.Clone(changes), func(c cache.Change) bool { return !p.Lacks(key, orphanTime(&c)) })
		if len(o.byKey[key]) == 0 {
			delete(o.byKey, key)
		}
	}
}

// orphanTime returns an upper bound for the version time of an orphan. Old files record the renewal
// of a TTL only by updating the last access time, so the access time is considered too.
func orphanTime(c *cache.Change) uint64 {
	if changelog.IsEffect(c) || c.Element.Accessed <= c.Element.Stamp.UnixMilli() {
		return changelog.TimeOf(&c.Element)
	}
	return max(changelog.TimeOf(&c.Element), cache.StampAt(c.Element.Accessed+1, 0).Time)
}

// applyOrphans applies changes to e, the version read from Valkey. It skips changes that e already
// includes.
func applyOrphans(e cache.Element, changes []cache.Change) cache.Element {
	for _, c := range changes {
		next, err := c.Element, error(nil)
		if changelog.IsEffect(&c) {
			next, err = (&journal.Put{Change: c}).ApplyTo(&e)
		} else if next.Stamp == e.Stamp && e.Attr != nil { // The value is the same, so only the TTL can be new.
			next.Value, next.Attr = e.Value, renewedAtAccess(&next)
		}
		if err == nil && !next.Stamp.Before(e.Stamp) {
			e = next
		}
	}
	return e
}

// renewedAtAccess returns attributes with the same expiry time, but with a TTL that starts at the
// last access. The result sorts after earlier TTLs of the same value.
func renewedAtAccess(e *cache.Element) *cache.Attributes {
	later := time.Duration(e.Accessed-e.LifeBegan()) * time.Millisecond
	if e.Attr == nil || later <= 0 || (e.Attr.MaxLife > 0 && e.Attr.MaxLife <= later) {
		return e.Attr
	}
	attr := *e.Attr
	attr.LifeFrom = cache.StampAt(e.Accessed, 0).Time
	if attr.MaxLife > 0 {
		attr.MaxLife -= later
	}
	return &attr
}

// addOrphans queues a write for each key that has orphans. It skips a key if the table holds a
// version that still waits for Valkey, since that version is at least as new.
func (w *writer) addOrphans(d *Database) {
	for key, changes := range d.orphans.all() {
		hash := d.table.Hash(key)
		d.table.Lock(hash)
		rec, held := d.table.Peek(key, hash)
		if !held || !d.table.TierPosition().Lacks(key, changelog.TimeOf(&rec.Element)) {
			w.add(d, cache.Element{Key: key, Stamp: changes[0].Element.Stamp, State: cache.Forgotten}, orphanTime(&changes[0]), true)
		}
		d.table.Unlock(hash)
	}
}

// resolveOrphans reads a key from Valkey, applies the key's orphans, and returns the element to
// write back.
func (d *Database) resolveOrphans(ctx context.Context, e cache.Element) (cache.Element, error) {
	stored, err := d.read(ctx, e.Key)
	result := applyOrphans(stored[0], d.orphans.of(e.Key))
	if result.Stamp.IsZero() { // the key has expired
		return asStored(e), err
	}
	return result, err
}

func (d *Database) keepLostEffect(p *journal.Put) {
	d.orphans.keep(p.Change)
	appendOrphan(d.files, p.Change)
}

func (o *orphans) export(to journal.Sink) {
	for _, changes := range o.all() {
		for _, c := range changes {
			appendOrphan(to, c)
		}
	}
}
