// SPDX-License-Identifier: Apache-2.0

package db

import (
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// TTL expiry is normally not logged, because all replicas know the same TTLs. Idle timeouts are
// logged, because each replica sees different reads. TTL expiry is also logged during a full sync:
// the receiving replica may not have the key yet, but still has to notify its watchers.
//
// The log record for an expiry or eviction is called a notice. It carries a number called heat: the
// time of an evicted key's last use, or idleHeat for an expiry.

// idleHeat marks a logged removal as an expiry, such as an idle timeout. An eviction carries the
// time of the key's last use instead.
const idleHeat = 1

// Expire removes the key, or up to the given number of its hash fields, if they have expired at
// time now. It implements store.Hooks.Expire, so the caller holds the shard's lock.
func (d *DB) Expire(now int64, key string, hash uint64, maxFields int) {
	w := d.open(key, hash, cache.LocalOnly)
	defer w.close()
	w.by.Now = now
	w.expire(now, maxFields)
}

// expire removes the locked key, or up to the given number of its hash fields, if they have expired
// at time now.
func (w *Write) expire(now int64, maxFields int) {
	e := w.at.Entry
	switch {
	case !w.at.Live():
		return
	case !e.Expired(now):
	// The key has exceeded its idle timeout on this replica, and is not in the backing tier yet.
	// Keep it, because the primary may know of later reads.
	case w.origin != cache.Application && w.db.table.Unwritten(e) && isIdle(e, now):
	case !w.isOnlyIdle(now):
		// This host may remove the expired key on its own. It logs the removal only while it sends
		// a full sync, because the receiving replica may not have the key yet, but has to notify
		// its watchers.
		w.noteExpiry(now)
		logged := w.db.isSendingFullSync() && e.IsShared() && !w.db.table.Unwritten(e) && w.db.table.IfMayEvict(func() { w.evict(cache.Expired, idleHeat) })
		if !logged {
			w.dropUnlogged(cache.Expired, 0)
		}
		return
	// The key is idle. Only the primary may remove it, and on replicas it stays live.
	default:
		removed := w.db.table.IfMayEvict(func() { w.evict(cache.Expired, idleHeat) })
		if removed {
			w.noteExpiry(now)
			return
		}
	}
	if e.FieldsDue(now) {
		w.expireFields(now, maxFields)
	}
}

func (d *DB) isSendingFullSync() bool { return d.config.Log != nil && d.config.Log.IsSendingFullSync() }

// isOnlyIdle reports whether an expired key has only exceeded its idle timeout, in a replicated
// database. Only the primary may remove such a key.
func (w *Write) isOnlyIdle(now int64) bool {
	e := w.at.Entry
	return e.IsShared() && w.db.table.Role() != store.Independent && isIdle(e, now)
}

// isIdle reports whether an expired entry has exceeded only its idle timeout and not its TTL, so
// that a read would have kept it alive.
func isIdle(e *store.Entry, now int64) bool {
	element := cache.Element{Attr: e.AttrIn(new(cache.Attributes)), Stamp: e.Stamp()}
	return element.Attr.MaxIdle > 0 && now <= store.LifeEnd(&element)
}

// noteExpiry advances the clock to the time of an expiry. Later writes then get later stamps, from
// which a replica can tell that the key had expired before them.
func (w *Write) noteExpiry(at int64) {
	w.db.table.NoteExpiry(at)
	w.db.keys.Clock.Reached(at)
}

// expireFields removes at most maxFields expired fields from the key's hash, and the key itself if
// no field remains.
func (w *Write) expireFields(now int64, maxFields int) {
	w.noteExpiry(now)
	e := w.at.Entry
	expiry := w.at.Collection().Expiry(now, maxFields)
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

// dropUnlogged removes the key's value without writing a log record, and notifies the observers, light
// hosts and watchers. op is cache.Expire if the value was a hash whose last fields expired, and 0
// otherwise.
func (w *Write) dropUnlogged(kind cache.EventKind, op cache.Op) {
	e := w.at.Entry
	key, stamp := e.Key(), e.Stamp()
	// The expired value existed only on this host, and was covering a replicated version of the
	// key. Restore that version's stamp, because later log records refer to it.
	if hidden := e.Hidden(); hidden != nil && kind == cache.Expired {
		placeholder := cache.Element{Key: key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: hidden.State}
		w.at.Put(&store.Record{Element: placeholder, Shared: true}, w.by.Now)
	} else if kind == cache.Expired && w.db.table.Unwritten(e) {
		w.tombstoneExpired()
	} else {
		w.at.Drop()
	}
	w.change.Change = journal.Removal("", cache.Remove, key, stamp)
	w.notifyObservers(kind)
	w.db.notifyLightHosts(key, "")
	if op == cache.Expire {
		w.db.watchers.NotifyLastFieldExpired(key, stamp)
	} else {
		w.db.watchers.NotifyGone(kind, key, stamp)
	}
}

// evict removes the key, and records the eviction or expiry in the files and, on the primary, in
// the log. It is used for removals that the primary decides. heat is the time of the key's last
// use, or idleHeat for an expiry.
func (w *Write) evict(kind cache.EventKind, heat int64) {
	w.db.recordNotice(w.at.Entry.Key(), w.at.Entry.OrderStamp(), heat, w.origin != cache.FromLateral)
	w.dropUnlogged(kind, 0)
}

// notices pools the changes that record evictions and expiries. In a full cache nearly every write
// evicts a key, and each would otherwise allocate one.
var notices = sync.Pool{New: func() any { return new(cache.Change) }}

func (d *DB) recordNotice(key string, version cache.Stamp, heat int64, toLog bool) {
	notice := notices.Get().(*cache.Change)
	defer notices.Put(notice)
	*notice = journal.Removal(d.keys.Name, cache.Remove, key, store.Successor(version))
	notice.Hash = changelog.NoticeHash(heat)
	d.recordPart(notice, journal.Dropped, toLog)
	*notice = cache.Change{} // The key string would keep the evicted value in memory.
}

// Evicted records that the table has evicted rec, and notifies light hosts and watchers. It
// implements store.Hooks.Lost.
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

// EvictOutdated evicts the key on all replicas if it still has the given version, because a tier has a
// newer one. It must be called on the primary.
func (d *DB) EvictOutdated(now int64, key string, version cache.Stamp) {
	w := d.lock(key, cache.Application)
	defer w.unlock()
	w.by.Now = now
	if w.at.Live() && w.at.Entry.Stamp() == version {
		w.evict(cache.Evicted, w.at.Entry.LastAccess())
	}
}

// evictedUnlogged records an eviction that this host has decided on its own, as in a local database or
// with a backing tier. It implements store.Hooks.Evicted.
func (d *DB) evictedUnlogged(rec store.Record) (leavesMarker bool) {
	d.keys.History.Replaced(rec.Key, rec.SharedVersion(), cache.Stamp{})
	if rec.State != cache.Live {
		return false
	}
	if rec.Shared {
		d.evictedAlone.Raise(rec.Stamp.Time)
		d.table.Forgot().Raise(rec.Stamp.Time)
		if tier := d.tier.Load(); tier != nil {
			(*tier).Evicting(rec.Element)
		}
	}
	if d.config.Files != nil {
		d.config.Files.Append(journal.Dropped, cache.Change{Op: cache.Remove, Element: cache.Element{Key: rec.Key, Stamp: rec.Stamp}})
	}
	// Once the key is only in the tier, it would expire without notice to the light hosts that cache it.
	d.notifyLightHosts(rec.Key, "")
	d.watchers.NotifyGone(cache.Evicted, rec.Key, rec.Stamp)
	return false
}

// EvictedAlone returns the stamp time of the newest key that this host has evicted although other hosts
// may hold it, or 0.
func (d *DB) EvictedAlone() uint64 { return d.evictedAlone.Load() }

// ExpireDue removes the expired hash fields and keys. It calls pause between steps.
func (d *DB) ExpireDue(now int64, pause func()) {
	d.shrunk.Add(uint64(d.table.ExpireAll(now, pause)))
	d.versions.Expire(now)
}

// EvictIdle evicts the keys of a local database that have not been used for maxIdle, as JCS's shrinker
// does. It evicts at most limit keys, unless that is negative.
func (d *DB) EvictIdle(now int64, maxIdle time.Duration, limit int) {
	now = d.table.Horizon(now)
	isIdle := func(e *store.Entry) bool { return limit != 0 && now-e.LastAccess() > maxIdle.Milliseconds() }
	d.shrunk.Add(uint64(d.table.SweepSome(isIdle, func(rec *store.Record) store.Verdict {
		limit--
		d.evictedUnlogged(*rec)
		return store.Drop
	})))
}

// Touched records that another host has read a key at time at, and reports whether that is later than the
// last known access. It can extend the key's idle timeout.
func (d *DB) Touched(now int64, key string, at int64) (later bool) {
	later = d.table.RecordAccess(now, key, at)
	if later {
		d.persistAccess(key, at)
	}
	return later
}

func (d *DB) persistAccess(key string, at int64) {
	if d.config.Files != nil {
		d.config.Files.Append(journal.Touched, cache.Change{Op: cache.Remove, Element: cache.Element{Key: key, Stamp: cache.StampAt(at, d.keys.Clock.Node)}})
	}
}
