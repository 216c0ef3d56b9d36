// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

// The writer makes two passes over memory at the start of a term and after a loss. The scan finds
// the keys that have changed after the position (the time up to which Valkey has all changes). The
// comparison checks the other keys against Valkey, to find those that predate the tier or that
// Valkey has lost.

// scan queues the unwritten keys of each database once per pass, until ctx ends.
func (w *writer) scan(ctx context.Context) {
	for ; ctx.Err() == nil; sleep.Until(ctx, w.scanDue, time.Hour) {
		for _, d := range *w.tier.databases.Load() {
			if p := w.pass.Load(); d.scanned.Load() != p {
				if err := w.scanDatabase(ctx, d); err != nil {
					return
				}
				d.scanned.Store(p)
				w.logPosition(d)
			}
		}
		sleep.Wake(w.compareDue)
	}
}

func (w *writer) scanDatabase(ctx context.Context, d *Database) error {
	now := w.tier.now()
	d.db.LogWholeUpTo(now)
	if len(d.floors.get()) > 0 {
		w.add(d, cache.Element{State: cache.Tombstone}, now, true)
	}
	w.addOrphans(d)
	visit := func(e *store.Entry) {
		if d.table.Unwritten(e) && (e.Form() != cache.FormCollection || !d.damaged.Load()) {
			w.add(d, e.Record().Element, e.ChangedAt(), true)
		}
	}
	// The position cannot advance until the scan ends, so tolerate many failed changes.
	return d.table.Walk(visit, func() error { return w.awaitBacklog(ctx, 2*w.MaxQueued) })
}

// awaitBacklog waits until a pass may queue more keys, so that the pass neither delays the writes
// of clients nor queues all of memory at once. mayFail is how many failed changes may accumulate in
// addition to the normal backlog.
func (w *writer) awaitBacklog(ctx context.Context, mayFail int) error {
	const most = 1024
	for ; ctx.Err() == nil; sleep.For(ctx, poll) {
		// Keys without a master are never attempted, so the backlog would not shrink during an
		// outage.
		fails := w.Failure().Exceeds(w.Timeout)
		w.mu.Lock()
		hasRoom := (w.backlog < most || fails) && w.backgroundChanges < most+mayFail && !w.awaitsReplicasLocked()
		w.mu.Unlock()
		if hasRoom {
			break
		}
	}
	return ctx.Err()
}

// compare compares each database with Valkey once per pass, after its scan, and stores the tier's
// owner ID in Valkey. It runs until ctx ends.
func (w *writer) compare(ctx context.Context) {
	var signed *scanPass
	for ; ctx.Err() == nil; sleep.Until(ctx, w.compareDue, w.Heartbeat) {
		p := w.pass.Load()
		if signed != p && w.owner != "" {
			err := SetOwner(ctx, w.Client, w.owner)
			if err == nil {
				signed = p
			}
		}
		for _, d := range *w.tier.databases.Load() {
			if d.compared.Load() == p || d.scanned.Load() != p || w.Failure().Exceeds(w.Timeout) {
				continue
			}
			// An error is retried later, and Status already reports a failing master.
			if err := w.compareDatabase(ctx, d); err == nil {
				d.compared.Store(p)
				d.damaged.Store(false)
				// The logged position includes the range tombstones that the comparison has read.
				w.logPosition(d)
			}
		}
	}
}

func (w *writer) compareDatabase(ctx context.Context, d *Database) error {
	var outdated []cache.Element
	return d.compare(ctx, func(here cache.Element, isOlder bool) {
		if isOlder {
			outdated = append(outdated, here)
		} else {
			w.add(d, here, w.tier.now(), true)
		}
	}, func() error {
		if len(outdated) == 0 {
			return w.awaitBacklog(ctx, 0)
		}
		// Valkey has newer versions than memory, so the log has lost acknowledged writes, as in a
		// power failure. Evict the stale versions.
		return d.write(ctx, w.term, func(by *db.Writer) error {
			for _, e := range outdated {
				w.outdate(d.nameOf(e.Key), e.Stamp)
				d.db.EvictOutdated(by.Now, e.Key, e.Stamp)
			}
			outdated = nil
			return nil
		})
	})
}

// compare calls differs for each element in memory whose version differs from Valkey's, while
// holding the lock of its key. isOlder means that the version in memory is stale. endPage is called
// after every few hundred keys.
func (d *Database) compare(ctx context.Context, differs func(here cache.Element, isOlder bool), endPage func() error) error {
	const page = 256
	if err := d.readFloors(ctx, true); err != nil {
		return err
	}
	d.comparedKeys.Store(0)
	var keys []string
	comparePage := func() error {
		replies := d.askEach(ctx, "HKEYS", keys)
		if err := masters.FirstError(replies); err != nil {
			return err
		}
		for i, key := range keys {
			d.compareKey(key, replies[i].Strings(), differs)
		}
		d.comparedKeys.Add(int64(len(keys)))
		keys = keys[:0]
		d.table.PaceWalk()
		return endPage()
	}
	err := d.table.Walk(func(e *store.Entry) { keys = append(keys, e.CopyOfKey()) }, func() error {
		if len(keys) < page {
			return nil
		}
		return comparePage()
	})
	if err != nil {
		return err
	}
	return comparePage()
}

func (d *Database) compareKey(key string, fields []string, differs func(here cache.Element, isOlder bool)) {
	there, _ := d.tier.link.Load().newest(fields)
	hash := d.table.Hash(key)
	d.table.Lock(hash)
	defer d.table.Unlock(hash)
	rec, _ := d.table.Peek(key, hash)
	switch here := &rec.Element; {
	case !rec.Shared, here.State == cache.Forgotten:
	case here.Stamp.Before(there.Stamp), d.floors.get().Covers(here), outlives(there.field, here.Stamp):
		differs(*here, true)
	case !sameVersion(here, &there.Element):
		differs(*here, false)
	}
}

func sameVersion(here, there *cache.Element) bool {
	if here.State != cache.Live {
		return there.Attr == nil
	}
	if here.Stamp != there.Stamp || there.Attr == nil {
		return false
	}
	life := here.PlainAttr()
	return life.Eternal == there.Attr.Eternal && life.MaxLife == there.Attr.MaxLife
}

// Recompare makes the primary compare its memory with Valkey again.
func (d *Database) Recompare(context.Context) error {
	// Without a writer there is nothing to do, since the next writer compares anyway.
	if w := d.tier.currentWriter(); w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rewindLocked()
	}
	return nil
}

// repairAsReplica writes keys from this replica's memory back to Valkey after a loss, until ctx
// ends. A replica may hold the only copy of a key, and would serve it while the other hosts report
// a miss. After the keys are written, the primary drops any older versions that it has read.
func (t *Tier) repairAsReplica(ctx context.Context) {
	for ; ctx.Err() == nil; sleep.For(ctx, t.Client().Heartbeat) {
		due := t.repairDue.Load() && t.c.Replicator.Reads.HasLease() && t.repairDue.Swap(false)
		for _, d := range *t.databases.Load() {
			if !due {
				break
			}
			if err := d.repair(ctx); err != nil {
				t.repairDue.Store(true)
			}
		}
	}
}

func (d *Database) repair(ctx context.Context) error {
	l, written := d.tier.link.Load(), 0
	var lost []cache.Element
	err := d.compare(ctx, func(here cache.Element, isOlder bool) {
		// Skip changes after the position, which may not be committed yet.
		if !isOlder && !d.table.TierPosition().Lacks(here.Key, changelog.TimeOf(&here)) {
			lost = append(lost, here)
		}
	}, func() error {
		if !d.replicator.Reads.HasLease() {
			return errMissed
		}
		var commands []masters.Command
		for _, e := range lost {
			commands = append(commands, masters.Command{"HSET", d.nameOf(e.Key), l.fieldOf(&e), format.Value(&e)})
		}
		lost, written = nil, written+len(lost)
		return masters.FirstError(l.Do(ctx, commands...))
	})
	if written == 0 {
		return err
	}
	return errors.Join(err, d.ask(ctx, Request{Action: Recompare}))
}
