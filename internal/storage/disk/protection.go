// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
)

// A Protection says which elements a Disk never drops, neither at its limits nor from a full queue. It takes them beyond
// both, so its owner has to refuse writes while it is Full, and to slow them down while it is Crowded.
type Protection uint8

// The protections.
const (
	ProtectNone      Protection = iota
	ProtectPermanent            // those without a lifetime
	ProtectAll
)

// Covers reports whether an element with some attributes is protected.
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

// Takes reports whether an element with that key would be stored now.
func (d *Disk) Takes(key string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.store != nil && !d.blocked && storable(key)
}

// fullness is the outcome of the last search for elements to drop. Disk.mu guards it.
type fullness struct {
	full       bool
	protection Protection // under which it was made
	restarted  time.Time  // when a search last began with the oldest element
	due        bool       // the next batch is to begin there
}

// searchAgainAfter is for the protected elements that have expired meanwhile.
const searchAgainAfter = 10 * time.Second

// Full reports whether the disk is beyond its limits and can drop nothing, its queue is far beyond its own, or it has no file.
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

// nextLimitsLocked returns those for the next batch.
func (d *Disk) nextLimitsLocked() limits {
	l, f := d.limits, &d.fullness
	l.protection, l.now = d.protection(), d.c.Now().UnixMilli()
	l.restart = f.due || f.protection != l.protection
	if l.restart {
		f.due, f.protection, f.restarted = false, l.protection, d.c.Now()
	}
	return l
}

// dropUnprotected deletes the oldest element that may be dropped, and reports whether there was one.
func (w *txWriter) dropUnprotected(l limits) (dropped bool, err error) {
	c := w.order.Cursor()
	for at, key := c.Seek([]byte(w.oldestUnprotected)); at != nil; at, key = c.Next() {
		e, record, sum, err := w.lookup(string(key))
		if err != nil {
			return false, err
		}
		if record == nil {
			return false, fmt.Errorf("%w: a record is missing", ErrHarmed)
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
