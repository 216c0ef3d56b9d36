// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db"
	"lateral/internal/db/replication"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// A Database is one database together with its tier. Its methods may be called concurrently.
type Database struct {
	tier       *Tier
	replicator *replication.Replicator
	db         *db.DB
	table      *store.Table
	files      journal.Sink // the journal on this host's disk; may be nil
	name       string
	escaped    string // the name as it appears in Valkey keys

	limit   sizeLimit
	pins    Pins
	floors  floors
	counts  tierCounters
	orphans orphans
	notes   noteReader
	damaged atomic.Bool // the files have lost records; see NoteDamage

	// The primary's writer maintains these fields.
	scanned, compared atomic.Pointer[scanPass] // The last passes over memory that have finished for this database. The scan finds the keys that wait for Valkey, and the comparison finds the keys that Valkey has lost.
	comparedKeys      atomic.Int64
	// Valkey's progress for this database must be logged with the next checkpoint
	moved atomic.Bool
	// complete is the version time up to which Valkey has every change of every key.
	complete atomic.Uint64

	recording sync.Mutex                  // held to replace recorders
	recorders atomic.Pointer[[]*recorder] // one for each running Snapshot; copied on write
}

// Attach attaches the tier to a database. The argument "stored" is the version time up to which
// Valkey has the database's changes. Keys that changed later stay in memory until Valkey has them.
// No write and no other call may run concurrently, and the caller must then start Database.Run.
func (t *Tier) Attach(of *db.DB, files journal.Sink, stored uint64) *Database {
	name := of.Dataset().Name
	d := &Database{tier: t, replicator: t.c.Replicator, db: of, table: of.Dataset().Table, files: files, name: name, escaped: format.RegionName(name)}
	d.recorders.Store(new([]*recorder))
	d.limit.open()
	d.table.SetTierPosition(&store.Position{Time: stored})
	of.PassLostEffects(d.keepLostEffect)
	t.databases.Store(new(append(slices.Clone(*t.databases.Load()), d)))
	if w := t.currentWriter(); w != nil {
		sleep.Wake(w.scanDue)
	}
	return d
}

// Release detaches the tier from the database. No write and no other call may run concurrently.
func (d *Database) Release() {
	t := d.tier
	t.databases.Store(new(slices.DeleteFunc(slices.Clone(*t.databases.Load()), func(other *Database) bool { return other == d })))
	d.dropReaders()
	d.table.SetTierPosition(nil)
	d.db.PassLostEffects(nil)
}

// Reset clears what the database knows about the tier, before a full sync.
func (d *Database) Reset() {
	d.dropReaders()
	d.floors.forget(nil)
	d.notes.begun = false
	d.orphans.dropStored(nil)
	d.damaged.Store(false)
	d.table.SetTierPosition(new(store.Position))
	d.tier.watermarks.Store(new(watermarks))
}

// dropReaders drops all pins and fails all running snapshots, which would otherwise miss changes.
func (d *Database) dropReaders() {
	d.pins.Drop()
	for _, r := range *d.recorders.Load() {
		r.fail()
	}
}

// Tier returns the tier that backs the database.
func (d *Database) Tier() *Tier { return d.tier }

// Observe implements db.Tier. It passes each change to the pins and running snapshots, and
// on the primary queues it for Valkey.
func (d *Database) Observe(op cache.Op, e cache.Element, origin cache.Origin) {
	if e.State == cache.Live {
		d.limit.grow(counted(e.Key, e.Value.Size()))
	}
	d.pins.Note(op, &e)
	for _, r := range *d.recorders.Load() {
		r.note(op, e)
	}
	if origin == cache.LocalOnly || origin == cache.FromDisk || e.State == cache.Forgotten {
		return
	}
	time := changelog.TimeOf(&e)
	if removesMany(op, e.Key) {
		d.noteFloor(op, &e)
		e.Key = ""
	}
	if w := d.tier.currentWriter(); w != nil {
		w.add(d, e, time, false)
		if op == cache.RemoveAll {
			w.dropFlushed(d)
		}
	}
}

// Evicting implements db.Tier. It queues an element that is about to be evicted if Valkey's
// version may be outdated.
func (d *Database) Evicting(e cache.Element) {
	if w := d.tier.currentWriter(); w != nil && w.writesBack(d, &e) {
		w.add(d, e, d.tier.now(), false)
	}
}

// writesBack reports whether an element must be written to Valkey when it is evicted, although its
// last change was already stored. There are two such cases:
//
//   - The element has an idle timeout. Reads extend its life, but are not sent to Valkey.
//   - A data loss is still being repaired, so Valkey may not have the element at all.
func (w *writer) writesBack(d *Database, e *cache.Element) bool {
	p := w.pass.Load()
	return hasIdleTimeout(e) || (p.repairs && d.compared.Load() != p && w.checkWrite(d.nameOf(e.Key), &cache.Command{Op: cache.Merge}) == nil)
}

// NeedsBackpressure reports whether a client has to call Await before its next write.
func (d *Database) NeedsBackpressure() bool {
	w := d.tier.currentWriter()
	return w != nil && (w.crowded() || d.limit.overrun())
}

// Await delays the reply to a write. It waits until Valkey has the changes made since the given
// time (a value of Config.Now), and until evictions have brought the database back near its size
// limit.
//
// A timeout is not an error, because the write took effect when it was logged, and stays in memory
// until Valkey has it.
func (d *Database) Await(ctx context.Context, since int64) {
	w := d.tier.currentWriter()
	if w == nil {
		return
	}
	w.await(ctx, since)
	if d.limit.overrun() {
		ctx, cancel := context.WithTimeout(ctx, w.Timeout)
		defer cancel()
		d.limit.awaitRoom(ctx)
	}
}

// Confirm waits until Valkey has all changes made so far, and a checkpoint in the log records this.
// It fails on a host that is not the primary.
func (d *Database) Confirm(ctx context.Context) error {
	goal := d.tier.now()
	return d.waitUntil(ctx, func(w *writer) bool {
		w.logPosition(d)
		w.hurryCheckpoint()
		return d.complete.Load() >= goal
	})
}

// Sync waits until every key in the primary's memory has been compared with Valkey, and Valkey has
// all changes made so far.
func (d *Database) Sync(ctx context.Context) error {
	var compared *scanPass
	isCompared := func(w *writer) bool {
		compared = d.compared.Load()
		return compared == w.pass.Load()
	}
	if err := d.waitUntil(ctx, isCompared); err != nil {
		return err
	}
	err := d.Confirm(ctx)
	if w := d.tier.currentWriter(); err == nil && (w == nil || w.pass.Load() != compared) {
		return d.Sync(ctx)
	}
	return err
}

// waitUntil polls a condition on the primary's writer. It fails if this host is not the primary, or
// if Valkey fails for longer than the timeout.
func (d *Database) waitUntil(ctx context.Context, holds func(*writer) bool) error {
	for began := time.Now(); ctx.Err() == nil; sleep.For(ctx, max(poll, masters.RetryDelay(began)/4)) {
		w := d.tier.currentWriter()
		if w == nil && (!d.replicator.IsActivePrimary() || d.tier.link.Load().replaced.Err() != nil) {
			return errDeposed
		}
		done := w != nil && holds(w)
		if done {
			return nil
		}
		if st := d.Status(); max(st.Missing, st.Lag) > d.tier.Client().Timeout && st.Why+st.Refuses != "" {
			return errors.New(cmp.Or(st.Why, st.Refuses))
		}
	}
	return context.Cause(ctx)
}

// AskSync waits until the tier has all writes that were acknowledged before the call. It may be
// called on any host.
func (d *Database) AskSync(ctx context.Context) error { return d.ask(ctx, Request{Action: Sync}) }

// ask sends the primary a request about this database.
func (d *Database) ask(ctx context.Context, r Request) error {
	r.Region = d.name
	report, err := Ask(ctx, d.replicator, r)
	if err == nil && report.Refusal != "" {
		return errors.New(report.Refusal)
	}
	return err
}

// generations returns the change counter of each key. Call it before reading the tier: a value read
// afterwards is up to date as long as its key's counter is unchanged.
func (d *Database) generations(keys []string) map[string]uint64 {
	all := make(map[string]uint64, len(keys))
	for _, key := range keys {
		all[key] = d.db.Generation(key)
	}
	return all
}

// write calls f under the exclusive command lock, and waits until f's changes are committed.
func (d *Database) write(ctx context.Context, term *replication.Term, f func(by *db.Writer) error) error {
	err := d.tier.runExclusive(term, func() error { return f(&db.Writer{Now: d.tier.c.Now(), More: true}) })
	if err != nil {
		return err
	}
	return term.Await(ctx)
}

type tierCounters struct {
	hits, misses, expired, written, removed, failures atomic.Uint64
}

func (c *tierCounters) noteRead(state cache.KnownState) {
	if state == cache.KnownExpired {
		c.expired.Add(1)
	}
	if state == cache.KnownLive {
		c.hits.Add(1)
	} else {
		c.misses.Add(1)
	}
}

func (c *tierCounters) noteWritten(e *cache.Element) {
	if e.State == cache.Live {
		c.written.Add(1)
	} else {
		c.removed.Add(1)
	}
}

// Status describes the tier, without its name and stage.
func (d *Database) Status() cache.RemoteStatus {
	st, c, w := d.tier.Client().Status(), &d.counts, d.tier.currentWriter()
	st.Hits, st.Misses, st.Expired = c.hits.Load(), c.misses.Load(), c.expired.Load()
	st.Written, st.Removed, st.Failures = c.written.Load(), c.removed.Load(), c.failures.Load()
	if w == nil {
		return st
	}
	noteRefusal := func(f masters.Failure) {
		lasts := f.Exceeds(w.Timeout) || masters.IsFull(f.Err)
		if lasts && st.Refuses == "" && st.Works {
			st.Refuses, st.Cause = f.Err.Error(), remote.CauseOf(f.Err.Error())
		}
	}
	now := time.Now()
	w.each(d, func(c *keyChange) {
		if c.isStored() {
			return
		}
		st.Queued, st.Lag = st.Queued+1, max(st.Lag, now.Sub(c.first.round.began))
		noteRefusal(masters.Failure{Since: c.first.round.began, Err: c.err})
	})
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.lanes {
		noteRefusal(l.failure)
		if l.full {
			noteRefusal(masters.Failure{Err: fmt.Errorf("%s: %w", l.addr, masters.ErrFull)})
		}
		if l.replicas.lacksReplica(now) {
			st.LacksReplica = append(st.LacksReplica, l.addr)
		}
		st.Denied = append(st.Denied, l.denied...)
		if l.evicts != nil {
			st.Evicts = max(st.Evicts, l.evicts.Error())
		}
	}
	slices.Sort(st.LacksReplica)
	slices.Sort(st.Denied)
	st.Denied = slices.Compact(st.Denied)
	return st
}

// Compared returns how many keys of memory the primary has compared with Valkey so far.
func (d *Database) Compared() int { return int(d.comparedKeys.Load()) }
