// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A Protection selects the elements that a Disk never drops, whether it is over its limits or its
// queue is full. The Disk accepts such elements beyond both limits, so its owner must reject writes
// while Full reports true, and slow them down while Crowded does.
type Protection uint8

// The protection levels.
const (
	ProtectNone      Protection = iota
	ProtectPermanent            // elements without a TTL or idle timeout
	ProtectAll
)

// Covers reports whether an element with the attributes a is protected.
func (p Protection) Covers(a *cache.Attributes) bool {
	permanent := a == nil || a.Eternal || (a.MaxLife <= 0 && a.MaxIdle <= 0)
	return p == ProtectAll || (p == ProtectPermanent && permanent)
}

func (d *Disk) protection() Protection {
	if d.c.Protection == nil {
		return ProtectNone
	}
	return d.c.Protection()
}

// CanStore reports whether an element with the given key could be stored now.
func (d *Disk) CanStore(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.store != nil && !d.blocked && storable(key)
}

// fullness is the result of the last search for elements to evict. It is guarded by Disk.mu.
type fullness struct {
	full       bool
	protection Protection // the protection in force during that search
	restarted  time.Time  // when a search last started from the oldest element
	due        bool       // the next batch must search from the oldest element again
}

// searchAgainAfter is how often a full disk is searched again, since protected elements may have
// expired in the meantime.
const searchAgainAfter = 10 * time.Second

// Full reports whether the disk cannot take more writes: it is over its limits with nothing to
// evict, its queue is far over its limit, or it has no open file.
func (d *Disk) Full() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := &d.fullness
	if f.full && (f.protection != d.protection() || d.c.Now().Sub(f.restarted).Abs() > searchAgainAfter) {
		f.due = true
		sleep.Wake(d.wake)
	}
	return d.store == nil || f.full || d.queued > 2*maxQueued || len(d.queue.notes) > d.queueLimit+maxExtraQueued
}

// nextLimitsLocked returns the limits for the next batch.
func (d *Disk) nextLimitsLocked() limits {
	l, f := d.limits, &d.fullness
	l.protection, l.now = d.protection(), d.c.Now().UnixMilli()
	l.restart = f.due || f.protection != l.protection
	if l.restart {
		f.due, f.protection, f.restarted = false, l.protection, d.c.Now()
	}
	return l
}

// dropUnprotected deletes the oldest element that is unprotected or expired, and reports whether it
// found one.
func (w *txWriter) dropUnprotected(l limits) (dropped bool, err error) {
	c := w.order.Cursor()
	for at, key := c.Seek([]byte(w.oldestUnprotected)); at != nil; at, key = c.Next() {
		e, record, sum, err := w.lookup(string(key))
		if err != nil {
			return false, err
		}
		if record == nil {
			return false, fmt.Errorf("%w: a record is missing", ErrCorrupt)
		}
		if e.State != cache.Live || (l.protection.Covers(e.Attr) && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, l.now)) {
			continue
		}
		w.oldestUnprotected = string(at)
		return true, w.delete(&e, record, sum)
	}
	w.oldestUnprotected = maxOrderKey
	return false, nil
}
