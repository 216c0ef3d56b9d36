// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// The writer makes two passes over memory at the start of a term and after a loss. The scan finds
// the keys that have changed after the position (the time up to which Valkey has all changes). The
// comparison checks the other keys against Valkey, to find those that predate the tier or that
// Valkey has lost.

// scan finds the keys in memory that Valkey does not have yet, and queues them. It scans each
// database once, and again whenever w.pass is replaced after a possible data loss. It runs until
// ctx ends.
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
	// No changed key can be evicted until the scan has finished, so keep scanning even if many
	// writes to Valkey fail.
	return d.table.Walk(visit, func() error { return w.awaitBacklog(ctx, 2*w.MaxQueued) })
}

// awaitBacklog throttles a scan or comparison of memory. It waits until few of the keys that these
// have queued are still pending, so that they neither delay the writes of clients nor queue all of
// memory at once. The argument mayFail is the number of failed changes to tolerate on top of that
// backlog.
func (w *writer) awaitBacklog(ctx context.Context, mayFail int) error {
	const most = 1024
	for ; ctx.Err() == nil; sleep.For(ctx, poll) {
		// Ignore the backlog during an outage. A key whose slot has no master is never sent, so it
		// never fails and would stay in the backlog.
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

// compare checks the keys in memory against Valkey, and queues those that Valkey is missing. It
// handles each database once per scanPass, after the database has been scanned. It also stores
// Setting.Owner in Valkey. It runs until ctx ends.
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
				// Log a checkpoint, which passes the range tombstones just read from Valkey on to
				// the other hosts.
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
	// Without a writer there is nothing to do, since each new writer starts with a comparison.
	if w := d.tier.currentWriter(); w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rewindLocked()
	}
	return nil
}

// repairAsReplica runs on a replica until ctx ends. After Valkey has lost keys, it writes the
// missing keys from this host's memory back to Valkey. This host may hold the only copy of a key,
// and would otherwise serve it while the other hosts report a miss. It then asks the primary to
// compare its memory with Valkey, so that the primary drops any older versions of those keys.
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
		// Skip a change that the primary has not yet reported as stored in Valkey, since it may not
		// be committed.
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
