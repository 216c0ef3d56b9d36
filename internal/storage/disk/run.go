// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"context"
	"errors"
	"maps"
	"os"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

const (
	retryEvery  = 5 * time.Second  // while there is no store
	expireEvery = 30 * time.Second // a part of the store is searched for expired elements
	// batchDelay is how long a small batch waits for more changes, as each batch is synced to
	// disk.
	batchDelay = 5 * time.Millisecond
)

// Run writes queued changes until ctx ends; then it writes the rest and closes the files. It
// returns nil: problems with the disk are in Status.
func (d *Disk) Run(ctx context.Context) error {
	retry, expire := time.NewTicker(retryEvery), time.NewTicker(expireEvery)
	defer retry.Stop()
	defer expire.Stop()
	at := "" // key up to which the store was searched
	for {
		select {
		case <-ctx.Done():
			d.shutdown()
			return nil
		case <-d.wake:
			sleep.For(ctx, batchDelay)
			if !d.isBlocked() { // else check tries it
				d.write()
				d.maybeCompact(ctx)
			}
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

// write writes the queue.
func (d *Disk) write() {
	s := d.currentStore()
	if s == nil {
		d.reopen()
		return
	}
	protects := d.protection() != ProtectNone
	if err := s.checkPath(); err != nil && !protects { // a new file is begun a little later: whatever deletes files may still be running
		d.fail(err)
		return
	}
	d.mu.Lock()
	wiping := d.wiping
	if !d.blocked || wiping {
		d.queue.seq = d.seq
		d.writing, d.queue, d.queued = d.queue, newBatch(), 0
	}
	b, all, l := d.writing, maps.Clone(d.floors), d.nextLimitsLocked()
	d.mu.Unlock()
	if wiping {
		if s = d.wipe(s, b.forgot); s == nil {
			return
		}
		if d.c.ByStamp {
			b.floors = all
		}
	}
	if b.size() == 0 && b.forgot <= s.forgot && !(l.restart && l.exceededBy(&s.storeStats)) {
		d.finishBatch(s, b, txResult{})
		return
	}
	ch, err := s.apply(b, all, d.c.ByStamp, l)
	switch {
	case err == nil:
		d.finishBatch(s, b, ch)
	case isCorrupt(err):
		d.dropCorruptStore(s, err)
		d.reopen()
	case protects:
		d.block(s, ch, err)
	default:
		d.discardStore(err)
	}
}

// discardStore deletes a store that cannot be written: it lacks later removals, so the next start
// must not find it.
func (d *Disk) discardStore(err error) {
	rerr := ignoreMissing(os.Remove(d.file(""))) // while its lock is held
	d.fail(err)
	if rerr != nil { // some systems do not delete open files
		rerr = ignoreMissing(os.Remove(d.file("")))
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
	if d.store != s { // it was closed meanwhile
		return
	}
	d.noteChangeLocked(ch)
	d.seen = storeCounts{s.live, s.dead, s.total.bytes}
	d.fullness.full = d.fullness.protection != ProtectNone && d.limits.exceededBy(&s.storeStats)
	d.writing, d.blocked, d.downReason = nil, false, ""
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

// wipe empties the store, or returns nil if it cannot. There are no readers meanwhile, as all
// of it is void.
func (d *Disk) wipe(s *boltStore, forgot uint64) *boltStore {
	_, err := s.clear(forgot)
	switch {
	case err == nil:
		d.mu.Lock()
		d.restarts++
		d.known, d.wiping, d.removals = map[uint64]struct{}{}, false, 0
		d.cleared++ // what was copied of it so far is void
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

// Repair checks at once whether the file is in place, and tries again if the disk does not work.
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

// check closes a file that was deleted or replaced while it was open, and begins a new one if
// there is none.
func (d *Disk) check() {
	if s := d.currentStore(); s != nil {
		switch err := s.checkPath(); {
		case err == nil:
		case d.protection() != ProtectNone:
			d.rewrite(err)
		default:
			d.fail(err)
		}
	}
	d.unblock()
	d.reopen()
}

// reopen opens the files again if none are open. They start empty, as they lack later removals.
// A file that has replaced this one is kept under another name.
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
	d.c.Log.Info("disk: works again", "region", d.c.Region, "dir", d.c.Dir)
}

// Flush returns when all earlier changes are synced to disk, when ctx ends, or with an error
// if the disk does not work.
func (d *Disk) Flush(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	want := d.seq
	for d.store != nil && !d.blocked && d.done < want {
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
	if d.store == nil || d.blocked {
		return errors.Join(errDown, errors.New(d.downReason))
	}
	return nil
}

// shutdown writes the rest of the queue, compacts the file if configured, and closes it.
func (d *Disk) shutdown() {
	if d.currentStore() != nil {
		d.unblock()
		d.write()
		if d.c.PackAtEnd && d.freeFraction() >= 0.25 {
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
	d.store, d.downReason = nil, "the node has ended"
	d.settleLocked(d.seq)
	d.mu.Unlock()
	d.files.Unlock()
	if s != nil {
		s.close()
	}
}

// Close closes a Disk whose Run was not called.
func (d *Disk) Close() { d.shutdown() }

// maxExpireScan is how many records one call of expire reads.
const maxExpireScan = 20_000

// expire searches a part of the store for expired elements, and for tombstones that need not
// be kept any more, and returns where to continue.
func (d *Disk) expire(from string) string {
	s := d.currentStore()
	if s == nil {
		return ""
	}
	now := d.c.Now().UnixMilli()
	var gone []cache.Element
	next, err := s.each("", from, maxExpireScan, func(e *cache.Element, _ []byte, _ uint64) error { d.collect(&gone, e, now); return nil })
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
		*gone = append(*gone, cache.Element{Key: e.Key, Stamp: e.Stamp}) // without the value: there may be many
	}
}

// pastRetention reports whether a tombstone is older than the retention, allowing for differences between clocks.
func (d *Disk) pastRetention(s cache.Stamp, now int64) bool {
	return now-s.UnixMilli() > (d.c.Retention + d.c.Retention/50).Milliseconds()
}

// Anew returns how often since Open the disk has started without the contents of memory, and
// how many values were not stored: with DiskUsagePattern=UPDATE the region then has to write
// its elements again.
func (d *Disk) Anew() (times, lost uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.restarts, d.count.lost
}
