// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"errors"
	"maps"
	"os"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

const (
	retryEvery  = 5 * time.Second  // how often the file is checked, and reopened after a failure
	expireEvery = 30 * time.Second // how often a part of the store is scanned for expired elements
	// batchDelay is how long the writer waits for more changes before it writes a batch, since each
	// batch costs a sync.
	batchDelay = 5 * time.Millisecond
)

// Run writes queued changes until ctx is canceled. It then writes the remaining changes and closes
// the files. It always returns nil; Status reports disk problems.
func (d *Disk) Run(ctx context.Context) error {
	retry, expire := time.NewTicker(retryEvery), time.NewTicker(expireEvery)
	defer retry.Stop()
	defer expire.Stop()
	at := "" // the key at which the expiry scan continues
	for {
		select {
		case <-ctx.Done():
			d.shutdown()
			return nil
		case <-d.wake:
			sleep.For(ctx, batchDelay)
			d.write()
			d.maybeCompact(ctx)
		case <-retry.C:
			d.check()
		case done := <-d.recheck:
			d.check()
			close(done)
		case <-expire.C:
			at = d.expire(at)
		}
	}
}

// write writes the queued changes as one batch. If there is no store, it tries to reopen the file
// instead.
func (d *Disk) write() {
	s := d.currentStore()
	if s == nil {
		d.reopen()
		return
	}
	// If the file was deleted or replaced, fail, and leave reopening to a later attempt. Whatever
	// deleted the file may still be running.
	if err := s.checkPath(); err != nil {
		d.fail(err)
		return
	}
	d.mu.Lock()
	wiping := d.wiping
	d.queue.seq = d.seq
	d.writing, d.queue, d.queued = d.queue, newBatch(), 0
	b, all := d.writing, maps.Clone(d.floors)
	d.mu.Unlock()
	if wiping {
		if s = d.wipe(s, b.forgot); s == nil {
			return
		}
		if d.c.ByStamp {
			// The wipe also deleted the stored range tombstones, so write them again.
			b.floors = all
		}
	}
	if b.size() == 0 && b.forgot <= s.forgot {
		d.finishBatch(s, b, txResult{})
		return
	}
	ch, err := s.apply(b, all, d.c.ByStamp, d.limits)
	switch {
	case err == nil:
		d.finishBatch(s, b, ch)
	case isCorrupt(err):
		d.dropCorruptStore(s, err)
		d.reopen()
	default:
		d.discardStore(err)
	}
}

// discardStore deletes a store that cannot be written. The file misses later removals, so the next
// start must not find it and bring those keys back.
func (d *Disk) discardStore(err error) {
	rerr := ignoreMissing(vfs.RemoveGradually(d.file(""))) // remove the file while its lock is still held
	d.fail(err)
	if rerr != nil { // some systems cannot delete an open file
		rerr = ignoreMissing(vfs.RemoveGradually(d.file("")))
	}
	if rerr == nil && !d.c.unsynced {
		rerr = vfs.OS{}.SyncDir(d.c.Dir)
	}
	if rerr != nil {
		d.c.Log.Error("disk: outdated file cannot be deleted; delete it before the next start", "file", d.file(""), "error", rerr)
	}
}

func (d *Disk) finishBatch(s *boltStore, b *writeBatch, ch txResult) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.store != s { // the store was closed in the meantime
		return
	}
	d.noteChangeLocked(ch)
	d.seen = storeCounts{s.live, s.dead, s.total.bytes}
	d.writing = nil
	d.settleLocked(b.seq)
}

// noteChangeLocked updates the index of keys and the counters after the file has changed.
func (d *Disk) noteChangeLocked(ch txResult) {
	for key, there := range ch.keys {
		if there {
			d.known[xxh3.HashString(key)] = struct{}{}
		} else {
			delete(d.known, xxh3.HashString(key))
		}
	}
	if d.changed != nil {
		maps.Copy(d.changed, ch.keys)
	}
	d.count.written += ch.written
	d.count.removed += ch.removed
	d.count.evicted += ch.evicted
	d.removals += int(ch.removed + ch.evicted)
}

// wipe empties the store and returns it, or returns nil on failure. Readers ignore the store
// meanwhile, because d.wiping is set.
func (d *Disk) wipe(s *boltStore, forgot uint64) *boltStore {
	_, err := s.clear(forgot)
	switch {
	case err == nil:
		d.mu.Lock()
		d.restarts++
		d.known, d.wiping, d.removals = map[uint64]struct{}{}, false, 0
		d.cleared++ // aborts a running compaction
		d.mu.Unlock()
		return s
	case isCorrupt(err):
		d.dropCorruptStore(s, err)
		d.reopen()
	default:
		d.discardStore(err)
	}
	return nil
}

// Repair checks immediately that the file is still in place, and retries if the disk has failed.
// Otherwise that happens every few seconds, and before each write.
func (d *Disk) Repair(ctx context.Context) {
	done := make(chan struct{})
	select {
	case d.recheck <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// check handles a file that was deleted or replaced while open, and opens a new file if none is open.
func (d *Disk) check() {
	if s := d.currentStore(); s != nil {
		if err := s.checkPath(); err != nil {
			d.fail(err)
		}
	}
	d.reopen()
}

// reopen opens the files again if no store is open. The store starts empty, because the old
// contents lack later removals. If another file has been put in place of the store's file, it is
// kept as elements.db.unproven.
func (d *Disk) reopen() {
	if d.currentStore() != nil || d.abandoned.Load() {
		return
	}
	d.mu.Lock()
	aside := d.fault.cause == faultOf(errGone).cause
	d.mu.Unlock()
	err := os.MkdirAll(d.c.Dir, 0o700)
	if err == nil {
		err = d.open(true, aside)
	}
	if err != nil {
		d.fail(err)
		return
	}
	d.mu.Lock()
	d.restarts++
	d.mu.Unlock()
	d.c.Log.Info("disk: recovered", "region", d.c.Region, "dir", d.c.Dir)
}

// Flush waits until all earlier changes are synced to disk. It returns an error if ctx is canceled
// or the disk has failed.
func (d *Disk) Flush(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	want := d.seq
	for d.store != nil && d.done < want {
		settled := d.settled
		sleep.Wake(d.wake)
		d.mu.Unlock()
		select {
		case <-settled:
		case <-ctx.Done():
			d.mu.Lock()
			return ctx.Err()
		}
		d.mu.Lock()
	}
	if d.store == nil {
		return errors.Join(errDown, errors.New(d.downReason))
	}
	return nil
}

// shutdown writes the rest of the queue, compacts the file if configured, and closes it.
func (d *Disk) shutdown() {
	if d.currentStore() != nil {
		d.write()
		if d.c.CompactOnClose && d.freeFraction() >= 0.25 {
			d.compact(context.Background())
		}
	}
	d.stateMu.Lock()
	if d.currentStore() != nil {
		if err := d.writeState(d.alone); err != nil {
			d.c.Log.Warn("disk: state not written", "region", d.c.Region, "error", err)
		}
	}
	d.stateMu.Unlock()
	d.files.Lock()
	d.mu.Lock()
	s := d.store
	d.store, d.downReason = nil, "the node has stopped"
	d.settleLocked(d.seq)
	d.mu.Unlock()
	d.files.Unlock()
	if s != nil {
		s.close()
	}
}

// Close closes a Disk whose Run was not called.
func (d *Disk) Close() { d.shutdown() }

// maxExpireScan is how many records one call of expire reads, so that the scan does not delay the
// writer for long.
const maxExpireScan = 20_000

// expire scans the next part of the store, starting after lastKey, and queues the deletion of
// expired elements and of tombstones past their retention. It returns the key after which to
// continue.
func (d *Disk) expire(lastKey string) string {
	s := d.currentStore()
	if s == nil {
		return ""
	}
	now := d.c.Now().UnixMilli()
	var gone []cache.Element
	next, err := s.each("", lastKey, maxExpireScan, func(e *cache.Element, _ []byte, _ uint64) error { d.collect(&gone, e, now); return nil })
	if err != nil {
		d.dropCorruptStore(s, err)
		return ""
	}
	d.mu.Lock()
	for i := range gone {
		d.seq++
		d.noteLocked(&queuedChange{e: cache.Element{Key: gone[i].Key, Stamp: gone[i].Stamp, State: cache.Forgotten}, kind: forget, expired: true})
	}
	for k, s := range d.floors {
		if d.pastRetention(s, now) {
			delete(d.floors, k)
			d.queue.droppedFloors[k] = s
		}
	}
	d.count.expired += uint64(len(gone))
	sleep.Wake(d.wake)
	d.mu.Unlock()
	return next
}

func (d *Disk) collect(gone *[]cache.Element, e *cache.Element, now int64) {
	if e.State == cache.Live && d.isExpired(e, now) || e.State == cache.Tombstone && d.pastRetention(e.Stamp, now) {
		*gone = append(*gone, cache.Element{Key: e.Key, Stamp: e.Stamp}) // omit the value to save memory
	}
}

// pastRetention reports whether a tombstone with stamp s is older than Config.Retention, plus 2%
// for clock differences.
func (d *Disk) pastRetention(s cache.Stamp, now int64) bool {
	return now-s.UnixMilli() > (d.c.Retention + d.c.Retention/50).Milliseconds()
}

// RestartsAndLosses returns how many times since Open the disk has restarted empty, and how many
// values it failed to store. A region that keeps every element on disk (DiskUsagePattern=UPDATE)
// has to write its elements again when these numbers grow.
func (d *Disk) RestartsAndLosses() (times, lost uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.restarts, d.count.lost
}
