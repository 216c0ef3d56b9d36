// SPDX-License-Identifier: Apache-2.0

package db

import (
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Follow applies a change from the primary's log, whose value is no delta of a collection. head is the portable head of
// its record, or "". Neither the clock nor the memory limit makes it refuse one. After an error the copy differs from the
// primary's.
func (d *DB) Follow(now int64, c *cache.Change, head string, caller uint64) (err error) {
	e := &c.Element
	d.keys.Observe(e)
	by := Writer{Now: now, Caller: caller}
	if !changelog.IsEffect(c) {
		err = d.Check(&cache.Command{Op: c.Op, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp})
	}
	if err != nil {
		return err
	}
	if removesMany(c.Op, e.Key) {
		d.table.CountReceived()
		removal := &change{Change: *c, head: head}
		removal.Element.Key = strings.Clone(e.Key) // a tier keeps it
		d.removeMany(&by, cache.FromLateral, removal)
		return nil
	}
	p := journal.Put{Change: *c}
	if c.Op == cache.Put {
		complete, err := d.keys.Prepare(&p)
		if !complete {
			return err
		}
	}
	if p.Hash != c.Hash { // the files get the parts together, under the lock of the key
		head = ""
	}
	w := d.lock(e.Key, cache.FromLateral)
	w.by, w.quiet = by, caller == QuietCaller
	if heat := changelog.HeatOf(c.Hash); c.Op == cache.Remove && heat != 0 {
		w.followNotice(heat, e.Stamp)
		w.quiet = false
		w.unlock() // End would wait for the collector, which lacks the very room that evictions make
		return nil
	}
	err = w.follow(&p, head)
	w.quiet = false
	w.End()
	if e.Value.Form == changelog.FormCopy {
		d.keys.NoteCopy(e.Key)
	}
	if err != nil {
		return fmt.Errorf("key %.80q of %s: %w", e.Key, textfmt.Region(d.keys.Name), err)
	}
	return nil
}

// follow finds the key as the writer did, however late the change arrives: live if it builds on the key, and else perhaps expired.
func (w *Write) follow(p *journal.Put, head string) error {
	d, base := w.db, p.Base()
	d.table.CountReceived()
	if base.IsZero() {
		at := d.table.LogTime(w.by.Now)
		if p.Op == cache.Put && p.Replaced.IsZero() {
			at = max(at, p.Element.Stamp.UnixMilli())
		}
		w.expire(at, math.MaxInt)
	}
	recalled := d.tiered.Load() && !base.IsZero() && w.at.Absent() && d.keys.Reload(&w.at, w.key, w.by.Now)
	w.change = change{Change: p.Change, head: head, caller: w.by.Caller, found: w.at.Live()}
	if d.partial.inFullSync.Load() && (p.Op == cache.Remove || !p.Replaced.IsZero()) { // the primary had the key
		w.change.found = true
	}
	if p.Op == cache.Remove {
		w.finishRemoval()
		return nil
	}
	replacedHere := !w.at.Absent() && !w.heldByAllReplicas() && w.at.Entry.State() != cache.Tombstone
	err := d.keys.Repeat(&w.at, p, w.by.Now)
	switch {
	case err == nil:
		w.change.standalone = recalled || (p.Source != nil && !p.Source.From.Kept)
		w.finishChange(cache.Written)
		return nil
	case err != journal.ErrNoBase:
	case replacedHere: // by the program, on this host alone
		err = nil
	case d.partial.inFullSync.Load(): // the key is still to come, unless only a tier has it
		d.passLostEffect(p)
		w.at.Drop()
		w.notifyUnappliedWrite()
		err = nil
	case d.tiered.Load():
		d.passLostEffect(p)
		w.dropPartial(p.Element.Stamp)
		err = nil
	}
	w.noteVersion()
	return err
}

// notifyUnappliedWrite tells the watchers of a write that this copy cannot repeat.
func (w *Write) notifyUnappliedWrite() {
	if !w.db.watchers.Want(store.Keys) {
		return
	}
	effect := &w.change.Element
	e := cache.Element{Key: strings.Clone(w.key), Stamp: effect.Stamp}
	if kind := collection.KindOfOperations(effect.Value.Bytes); effect.Value.Form == changelog.FormOperations && kind != collection.None {
		e.Value = collection.Empty(kind).Value()
	}
	w.db.watchers.SendUpTo(store.Keys, &cache.Event{Kind: cache.Written, Element: e, Found: true, Origin: w.origin, Caller: w.by.Caller})
}

func (w *Write) followNotice(heat int64, stamp cache.Stamp) {
	absent, inFullSync := !w.at.Live(), w.db.partial.inFullSync.Load()
	switch {
	case absent && !inFullSync:
	case absent && heat == idleHeat:
		w.db.watchers.NotifyGone(cache.Expired, w.key, stamp)
	case absent:
		w.db.watchers.NotifyGone(cache.Evicted, w.key, stamp)
	case heat == idleHeat:
		w.evict(cache.Expired, heat)
	default:
		w.db.table.RepeatEviction(w.key, w.hash)
		w.at.Entry = nil
	}
}

// partialState keeps a part of a collection from passing for all of it, on a follower that has left the rest to a tier.
type partialState struct {
	last       atomic.Uint64 // identifies the last delta; a large one arrives in parts that have one stamp
	dropped    atomic.Bool
	inFullSync atomic.Bool // a key that is missing is still to come
}

// dropPartial leaves this copy and its disks without the key, of which they may have a version up to a stamp.
func (w *Write) dropPartial(stamp cache.Stamp) {
	d, key := w.db, strings.Clone(w.key)
	d.partial.dropped.Store(true)
	w.at.Drop()
	w.change.Change = journal.Removal(d.keys.Name, cache.Remove, key, stamp)
	w.callReader(cache.Evicted)
	d.recordPart(&w.change.Change, journal.Dropped, false)
	d.watchers.NotifyKey(key)
	d.watchers.NotifyGone(cache.Evicted, key, stamp)
}

// DroppedPartial reports whether only the primary has some keys, since the last Reset.
func (d *DB) DroppedPartial() bool { return d.partial.dropped.Load() }

// AdmitsDelta is asked, under the lock of its key, before a Reader of a follower with tiers merges a delta from the log. It
// refuses one that continues a collection which neither memory nor a disk has.
func (d *DB) AdmitsDelta(now int64, c *cache.Command, found bool) bool {
	hash := d.table.Hash(c.Key)
	id := hash ^ c.Stamp.Time
	laterPart := d.partial.last.Swap(id) == id
	if found || (!laterPart && c.Replaced.IsZero()) {
		return true
	}
	if !d.partial.inFullSync.Load() {
		w := d.open(c.Key, hash, cache.FromLateral)
		defer w.close()
		w.by.Now = now
		w.dropPartial(c.Stamp)
	}
	return false
}

// Reset empties the table for a refill. The log and the files get nothing.
func (d *DB) Reset() {
	d.table.Reset(math.MaxUint64, d.config.Reader.Cleared)
	d.keys.DropParts()
	d.partial.dropped.Store(false)
	d.partial.inFullSync.Store(true)
	d.watchers.Doubt()
}

// BeginImport precedes the first record of a refill. A watcher that has come since Reset has missed the writes since then.
func (d *DB) BeginImport() { d.watchers.Doubt() }

// Import stores a record of a refill. The files get nothing.
func (d *DB) Import(now int64, kind byte, c *cache.Change) error {
	if d.tiered.Load() && (kind == journal.Stored || (kind == journal.Effect && c.Replaced.IsZero())) { // not between the parts of a collection
		d.table.Evict()
	}
	if d.table.Budget().OverCeiling(false) {
		return fmt.Errorf("%w; raise the maxmemory of this host", cache.ErrMemory)
	}
	err := d.keys.Restore(now, kind, c, journal.FullSync)
	if err != journal.ErrNoBase || !d.tiered.Load() {
		return err
	}
	w := d.lock(c.Element.Key, cache.FromLateral)
	defer w.unlock()
	w.by.Now = now
	w.dropPartial(c.Element.Stamp)
	return nil
}

// EndImport follows the last record of a refill.
func (d *DB) EndImport() {
	d.partial.inFullSync.Store(false)
	if d.tiered.Load() {
		d.table.Evict()
	}
}
