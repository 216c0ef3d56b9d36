// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"errors"
	"fmt"
	"time"

	"lateral/cache"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

// Admission decides which writes the primary accepts while Valkey is slow, full or down. It bounds what memory has to
// hold meanwhile, and always leaves the client a way to remove the cause.

var (
	errBehind = errors.New("the remote tier lacks too many writes (MaxQueuedBytes, ZombieQueueMaxSize)")
	errFull   = fmt.Errorf("%w: the remote tier has no memory left", cache.ErrFull)
)

// CheckWrite refuses a write if the master of its key is full, or has failed for longer than the time limit.
func (d *Database) CheckWrite(c *cache.Command) error {
	if c.Op == cache.RemoveAll { // it discards all pending changes of the database
		return nil
	}
	const most = format.MaxFloors / 2
	key := c.Key
	if k, many := format.FloorOf(&cache.Change{Op: c.Op, Element: cache.Element{Key: key}}); many {
		if all := d.floors.get(); all[k].IsZero() && len(all) >= most {
			return fmt.Errorf("%w: the remote tier keeps the removals of %d prefixes, groups and tags until the region is cleared", cache.ErrTooLarge, most)
		}
		key = ""
	}
	if w := d.tier.current(); w != nil {
		return w.checkWrite(d.nameOf(key), c)
	}
	return nil
}

// checkWrite is CheckWrite for the key with the given name in Valkey.
func (w *writer) checkWrite(name string, write *cache.Command) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	failure, stalled, full := remote.ErrDown, false, false
	if l := w.byMaster[w.layout.MasterOf(name)]; l != nil {
		failure, stalled, full = l.failure.Err, l.stalled, l.full
	} else {
		stalled = time.Since(w.began) >= w.Timeout
	}
	needsMemory := (store.Stores(write.Op) || write.Op == cache.Merge) && !write.AllowOOM

	// Memory already holds a key with a pending change, and the new write may be what Valkey can finally take. A full
	// Valkey still refuses to let such a key grow, or nothing would stop the producers of a queue.
	if c := w.changes[name]; c != nil && !c.isStored() {
		if (full || masters.IsFull(c.err)) && needsMemory && !replacesWithin(write, c.element.Value.Size()) {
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
	case errors.Is(failure, remote.ErrDown):
		return failure
	}
	return fmt.Errorf("the remote tier refuses writes: %w", failure)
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

// isBehindLocked reports whether the pending changes have reached their limits. Writes that have not failed count by half,
// and the largest change does not count at all, so that no single key refuses the others.
func (w *writer) isBehindLocked() bool {
	if len(w.changes)-w.found-w.stored >= w.MaxQueued {
		return true
	}
	weight := int64(w.bytes - w.flowing/2)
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

// crowded reports whether clients have to wait for each write, so that checkWrite refuses none.
func (w *writer) crowded() bool {
	const part = 16
	w.mu.Lock()
	defer w.mu.Unlock()
	return int64(w.flowing) >= min(w.MaxQueuedBytes, int64(4*changeWeight*w.MaxQueued))/part || w.awaitsReplicasLocked()
}
