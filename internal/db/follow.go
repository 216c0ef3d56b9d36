// SPDX-License-Identifier: Apache-2.0

package db

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

var errVersionedMembers = errors.New("the log has a collection with a version for each member, which only a cache region can merge")

// Follow applies a change from the primary's log on a replica. head is the encoded header of its record,
// or "". Follow never refuses a change because of the clock or the memory limit. After an error, this
// replica differs from the primary.
func (d *DB) Follow(now int64, c *cache.Change, head string, caller uint64) (err error) {
	e := &c.Element
	if store.IsCollection(&e.Value) {
		return errVersionedMembers
	}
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
		removal.Element.Key = strings.Clone(e.Key) // copied, because a tier retains the name
		d.removeMany(&by, cache.FromLateral, removal)
		return nil
	}
	// A large value arrives in several parts. Nothing is applied before the last one.
	p := journal.Put{Change: *c}
	if c.Op == cache.Put {
		complete, err := d.keys.Prepare(&p)
		if !complete {
			return err
		}
	}
	// If the value was assembled from parts, the encoded header describes only the last part and
	// cannot be reused. The files get all parts together, under the lock of the key.
	if p.Hash != c.Hash {
		head = ""
	}
	if changelog.IsStep(c) {
		return d.followStep(now, &p.Change, head)
	}
	w := d.lock(e.Key, cache.FromLateral)
	w.by, w.quiet = by, caller == QuietCaller
	// A removal with a nonzero "heat" (see expire.go) is an eviction or expiry on the primary.
	if heat := changelog.HeatOf(c.Hash); c.Op == cache.Remove && heat != 0 {
		w.followNotice(heat, e.Stamp)
		w.quiet = false
		// Unlock without calling End. End could wait for the garbage collector when memory is full,
		// which would delay the very evictions that free memory.
		w.unlock()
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

// follow applies a put or removal from the log to the locked key. However late the change arrives,
// it must find the key as the primary saw it. So the key is not expired here if the change builds
// on its old value. Otherwise it is expired by the log's time, not by this host's clock.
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
	w.change = change{Change: p.Change, head: head, caller: w.by.Caller, found: w.at.Live()}
	// During a full sync the key may not have arrived yet. Report it to watchers as existing,
	// because the primary had it.
	if d.partial.awaits(w.key) && (p.Op == cache.Remove || !p.Replaced.IsZero()) {
		w.change.found = true
	}
	if p.Op == cache.Remove {
		w.finishRemoval()
		return nil
	}
	err := d.keys.Replay(&w.at, p, w.by.Now)
	// ErrNoBase means that the change is a partial update, and this replica does not have the value
	// that it builds on. There are two legitimate reasons for that.
	switch {
	case err == nil:
		w.change.standalone = p.Source != nil && !p.Source.From.HasJournal
		w.finishChange(cache.Written)
		return nil
	case err != journal.ErrNoBase:
	case d.partial.awaits(w.key): // The key will arrive later in the full sync, unless only a tier has it.
		d.passLostEffect(p)
		w.at.Drop()
		w.notifyUnappliedWrite()
		err = nil
	case !d.HasAllKeys():
		// This replica has evicted the key.
		d.passLostEffect(p)
		w.dropPartial(p.Element.Stamp)
		err = nil
	}
	w.noteVersion()
	return err
}

// notifyUnappliedWrite sends watchers the event for a write that this replica could not apply.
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

// followNotice repeats an expiry or eviction that the primary has logged. During a full sync, it
// notifies watchers even if the key has not arrived yet.
func (w *Write) followNotice(heat int64, stamp cache.Stamp) {
	absent, inFullSync := !w.at.Live(), w.db.partial.awaits(w.key)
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

// partialState says why a replica may lack keys that the primary has.
type partialState struct {
	inFullSync atomic.Bool // a missing key may still arrive in the full sync
	// resent holds the keys that a rewind is going to bring. The map is never modified, and is nil at other times.
	resent atomic.Pointer[map[string]bool]
}

// awaits reports whether a key may be missing because a full sync or a rewind has not brought it yet.
func (p *partialState) awaits(key string) bool {
	resent := p.resent.Load()
	return p.inFullSync.Load() || (resent != nil && (*resent)[key])
}

// dropPartial removes a key whose partial update this replica cannot apply. stamp is the update's stamp.
func (w *Write) dropPartial(stamp cache.Stamp) {
	d, key := w.db, strings.Clone(w.key)
	w.at.Drop()
	w.change.Change = journal.Removal(d.keys.Name, cache.Remove, key, stamp)
	w.notifyObservers(cache.Evicted)
	d.recordPart(&w.change.Change, journal.Dropped, false)
	d.watchers.NotifyKey(key)
	d.watchers.NotifyGone(cache.Evicted, key, stamp)
}

// Reset empties the table in preparation for a full sync. Nothing is written to the log or the
// files.
func (d *DB) Reset() {
	d.config.Stages.discard()
	d.table.Reset(math.MaxUint64, d.cleared)
	d.table.ForgetRemovals()
	d.keys.ForgetFence()
	d.keys.DropParts()
	d.table.Forgot().Store(0)
	d.evictedAlone.Store(0)
	d.partial.inFullSync.Store(true)
	d.watchers.SendMissed()
}

// ResetKeys removes some keys, in preparation for a full sync that brings only these keys. Nothing is written to the log
// or the files.
func (d *DB) ResetKeys(now int64, keys []string) {
	d.config.Stages.discard()
	resent := map[string]bool{}
	for _, key := range keys {
		resent[key] = true
		removal := journal.Removal(d.keys.Name, cache.Remove, key, cache.Stamp{})
		d.keys.Restore(now, journal.Dropped, &removal, journal.FullSync) // dropping a key cannot fail
	}
	d.keys.DropParts()
	d.partial.resent.Store(&resent)
}

// BeginImport must be called before the first record of a full sync. It tells watchers that they
// have missed events, which matters for those added since Reset.
func (d *DB) BeginImport() { d.watchers.SendMissed() }

// Import stores one record of a full sync. Nothing is written to the files.
func (d *DB) Import(now int64, kind byte, c *cache.Change) error {
	d.table.SetLoading(true)
	// Evict only before the start of a value, not between the parts of a collection.
	if !d.HasAllKeys() && (kind == journal.Stored || (kind == journal.Effect && c.Replaced.IsZero())) {
		d.table.Evict()
	}
	if d.table.Budget().OverCeiling(false) {
		return fmt.Errorf("%w; raise the maxmemory of this host", cache.ErrMemory)
	}
	err := d.keys.Restore(now, kind, c, journal.FullSync)
	if err != journal.ErrNoBase || d.HasAllKeys() {
		return err
	}
	w := d.lock(c.Element.Key, cache.FromLateral)
	defer w.unlock()
	w.by.Now = now
	w.dropPartial(c.Element.Stamp)
	return nil
}

// EndImport must be called after the last record of a full sync.
func (d *DB) EndImport() {
	d.partial.inFullSync.Store(false)
	d.partial.resent.Store(nil)
	d.table.SetLoading(false)
	if !d.HasAllKeys() {
		d.table.Evict()
	}
}
