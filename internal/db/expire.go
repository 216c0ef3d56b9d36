// SPDX-License-Identifier: Apache-2.0

package db

import (
	"sync"

	"lateral/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Expiry is not logged, since all copies hold the same lifetimes. Idleness is, because they know of different reads. So is
// expiry during a refill, whose copy may not have the key yet, and has to tell its watchers.

// idleHeat marks the notice of a key that has been idle for too long.
const idleHeat = 1

// Expire is store.Hooks.Expire.
func (d *DB) Expire(now int64, key string, hash uint64, fields int) {
	w := d.open(key, hash, cache.LocalOnly)
	defer w.close()
	w.by.Now = now
	w.expire(now, fields)
}

// expire removes the key, or up to so many of its fields, as far as they are due at a time.
func (w *Write) expire(now int64, fields int) {
	e := w.at.Entry
	switch {
	case !w.at.Live():
		return
	case !e.Expired(now):
	case w.origin != cache.Application && w.db.table.Unwritten(e) && isIdle(e, now): // the primary may know of later reads
	case !w.isOnlyIdle(now):
		w.noteExpiry(now)
		logged := w.db.isSendingFullSync() && e.IsShared() && !w.db.table.Unwritten(e) && w.db.table.Decide(func() { w.evict(cache.Expired, idleHeat) })
		if !logged {
			w.dropUnlogged(cache.Expired, 0)
		}
		return
	default: // for any copy but the primary it is still live
		removed := w.db.table.Decide(func() { w.evict(cache.Expired, idleHeat) })
		if removed {
			w.noteExpiry(now)
			return
		}
	}
	if e.FieldsDue(now) {
		w.expireFields(now, fields)
	}
}

func (d *DB) isSendingFullSync() bool { return d.config.Log != nil && d.config.Log.IsSendingFullSync() }

// isOnlyIdle reports whether a key that has expired is the primary's to remove.
func (w *Write) isOnlyIdle(now int64) bool {
	e := w.at.Entry
	return e.IsShared() && w.db.table.Role() != store.Independent && isIdle(e, now)
}

// isIdle reports whether a read would have kept an entry that has expired.
func isIdle(e *store.Entry, now int64) bool {
	element := cache.Element{Attr: e.AttrIn(new(cache.Attributes)), Stamp: e.Stamp()}
	return element.Attr.MaxIdle > 0 && now <= store.LifeEnd(&element)
}

// noteExpiry gives later writes later stamps, by which a follower knows that their key had expired.
func (w *Write) noteExpiry(at int64) {
	w.db.table.NoteExpiry(at)
	w.db.keys.Clock.Reached(at)
}

func (w *Write) expireFields(now int64, limit int) {
	w.noteExpiry(now)
	e := w.at.Entry
	expiry := w.at.Collection().Expiry(now, limit)
	w.db.table.CountExpiredFields(expiry.Len())
	if expiry.Len() == w.at.Collection().Len() {
		w.dropUnlogged(cache.Expired, cache.Expire)
		return
	}
	w.at.OwnCollection().Apply(expiry, 0)
	w.at.CollectionChanged()
	w.noteVersion()
	w.db.notifyLightHosts(w.key, "")
	event := cache.Event{Kind: cache.Written, Op: cache.Expire, Element: cache.Element{Key: e.Key(), Stamp: e.Stamp()}, Found: true, Origin: cache.LocalOnly}
	offers := store.Keys
	if w.db.watchers.Want(store.Values) {
		event.Element, offers = e.Record().Element, store.Values
	}
	w.db.watchers.SendUpTo(offers, &event)
}

// dropUnlogged drops a value without a record. op is cache.Expire if it was a hash whose last fields have expired.
func (w *Write) dropUnlogged(kind cache.EventKind, op cache.Op) {
	e := w.at.Entry
	key, stamp := e.Key(), e.Stamp()
	if hidden := e.Hidden(); hidden != nil && kind == cache.Expired { // the log goes on with the version that it has hidden
		placeholder := cache.Element{Key: key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: hidden.State}
		w.at.Put(&store.Record{Element: placeholder, Shared: true}, w.by.Now)
	} else if kind == cache.Expired && w.db.table.Unwritten(e) {
		w.tombstoneExpired()
	} else {
		w.at.Drop()
	}
	w.change.Change = journal.Removal("", cache.Remove, key, stamp)
	w.callReader(kind)
	w.db.notifyLightHosts(key, "")
	if op == cache.Expire {
		w.db.watchers.Send(&cache.Event{Kind: kind, Op: op, Element: cache.Element{Key: key, Stamp: stamp}})
	} else {
		w.db.watchers.NotifyGone(kind, key, stamp)
	}
}

// evict is lose for a removal that the primary has decided on, and so logs.
func (w *Write) evict(kind cache.EventKind, heat int64) {
	w.db.recordNotice(w.at.Entry.Key(), w.at.Entry.OrderStamp(), heat, w.origin != cache.FromLateral)
	w.dropUnlogged(kind, 0)
}

// notices spares a full cache, in which nearly every write evicts, the garbage of one change for each key.
var notices = sync.Pool{New: func() any { return new(cache.Change) }}

func (d *DB) recordNotice(key string, version cache.Stamp, heat int64, toLog bool) {
	notice := notices.Get().(*cache.Change)
	defer notices.Put(notice)
	*notice = journal.Removal(d.keys.Name, cache.Remove, key, store.Successor(version))
	notice.Hash = changelog.NoticeHash(heat)
	d.recordPart(notice, journal.Dropped, toLog)
	*notice = cache.Change{} // the key would keep the value in memory
}

// Evicted is store.Hooks.Lost.
func (d *DB) Evicted(rec store.Record, version cache.Stamp) {
	d.keys.History.Replaced(rec.Key, version, cache.Stamp{})
	if rec.State != cache.Live {
		return
	}
	logs := d.table.Role() == store.Primary && !rec.SharedStamp().IsZero()
	d.recordNotice(rec.Key, rec.OrderStamp(), max(rec.Accessed, rec.LifeBegan()), logs)
	d.notifyLightHosts(rec.Key, "")
	d.watchers.NotifyGone(cache.Evicted, rec.Key, rec.Stamp)
}

// Outdate evicts a version on all copies, since a tier has its successor. The caller is the primary.
func (d *DB) Outdate(now int64, key string, version cache.Stamp) {
	w := d.lock(key, cache.Application)
	defer w.unlock()
	w.by.Now = now
	if w.at.Live() && w.at.Entry.Stamp() == version {
		w.evict(cache.Evicted, w.at.Entry.LastAccess())
	}
}
