// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"errors"
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// This file decides which writes the primary accepts while Valkey is slow, full or down. The rules
// bound how much unwritten data memory has to hold, and still let a client remove the cause, for
// example by deleting keys.

var (
	errBehind = errors.New("too many writes are queued for the remote tier (MaxQueuedBytes, ZombieQueueMaxSize)")
	errFull   = fmt.Errorf("%w: the remote tier has no memory left", cache.ErrFull)
)

// CheckWrite returns an error if the primary must refuse a write: the Valkey master of its key is
// full or has been failing for longer than the timeout, or too many changes are waiting to be sent.
func (d *Database) CheckWrite(c *cache.Command) error {
	// A flush is always allowed, because it discards all pending changes of the database.
	if c.Op == cache.RemoveAll {
		return nil
	}
	// A removal by prefix, group or tag adds a range tombstone that stays until the next flush, so
	// their number is limited.
	const most = format.MaxFloors / 2
	key := c.Key
	if k, many := format.FloorOf(&cache.Change{Op: c.Op, Element: cache.Element{Key: key}}); many {
		if all := d.floors.get(); all[k].IsZero() && len(all) >= most {
			return fmt.Errorf("%w: the remote tier keeps the removals of %d prefixes, groups and tags until the region is cleared", cache.ErrTooLarge, most)
		}
		key = ""
	}
	if w := d.tier.currentWriter(); w != nil {
		return w.checkWrite(d.nameOf(key), c)
	}
	return nil
}

// checkWrite returns an error if a write must be refused. name is the name of the written key in
// Valkey.
func (w *writer) checkWrite(name string, write *cache.Command) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	failure, stalled, full := masters.ErrDown, false, false
	if l := w.byMaster[w.layout.MasterOf(name)]; l != nil {
		failure, stalled, full = l.failure.Err, l.stalled, l.full && !w.isStaleRefusal(l.fullAt)
	} else {
		stalled = time.Since(w.began) >= w.Timeout
	}
	needsMemory := (store.Stores(write.Op) || write.Op == cache.Merge) && !write.AllowOOM

	// Allow a write to a key that is already waiting for Valkey. The key occupies memory anyway,
	// and its new value may be one that Valkey accepts. But refuse a write that may grow the key
	// while Valkey is full, or clients could append to one list without limit.
	if c := w.changes[name]; c != nil && !c.isStored() {
		// A refusal by a master that has been replaced says nothing about the new master.
		refused := masters.IsFull(c.err) && c.refusedBy == w.layout.MasterOf(name) && !w.isStaleRefusal(c.retryAt)
		if (full || refused) && needsMemory && !replacesWithin(write, c.element.Value.Size()) {
			return errFull
		}
		return nil
	}

	switch {
	case w.isBehindLocked():
		return errBehind
	case full && needsMemory:
		return errFull
	case masters.IsFull(failure), !stalled:
		return nil
	case errors.Is(failure, masters.ErrDown):
		return failure
	}
	return fmt.Errorf("the remote tier refuses writes: %w", failure)
}

// isStaleRefusal reports whether a refusal for lack of memory should have been repeated since the given time. If it has
// not, this process was paused or the master is unreachable, and the master may have free memory by now.
func (w *writer) isStaleRefusal(since time.Time) bool {
	return time.Since(since) > w.Heartbeat+w.Timeout
}

// replacesWithin reports whether a write replaces its key by a string of at most the given size.
func replacesWithin(write *cache.Command, size int) bool {
	return write.Op == cache.Put && write.Value.Form == cache.FormBytes && write.Value.Held == nil && write.Value.Size() <= size
}

func (w *writer) isBehind() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.isBehindLocked()
}

// isBehindLocked reports whether the changes that wait for Valkey have reached MaxQueued or
// MaxQueuedBytes. A change counts with half its size until an attempt to send it has failed. The
// size of the largest change is left out, so that one huge key cannot cause all other writes to be
// refused.
func (w *writer) isBehindLocked() bool {
	if len(w.changes)-w.backgroundChanges-w.stored >= w.MaxQueued {
		return true
	}
	weight := int64(w.bytes - w.unfailedBytes/2)
	if weight < w.MaxQueuedBytes {
		return false
	}
	largest := 0
	for c := range w.large {
		own := c.bytes
		if c.err == nil {
			own /= 2
		}
		largest = max(largest, own)
	}
	return weight-int64(largest) >= w.MaxQueuedBytes
}

// crowded reports whether so much data is in flight that clients must wait for each write to reach
// Valkey. This backpressure keeps a fast client from reaching the limits at which checkWrite
// refuses writes.
func (w *writer) crowded() bool {
	const part = 16
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(w.unfailedBytes) >= min(w.MaxQueuedBytes, int64(4*changeWeight*w.MaxQueued))/part || w.awaitsReplicasLocked()
}
