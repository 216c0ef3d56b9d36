// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

const (
	// checkpointEvery is the time between two checkpoints while keys change. A checkpoint tells the
	// hosts which changes Valkey has, and so which keys they may evict.
	//
	// Each checkpoint is logged one interval late, for two reasons. If a Valkey master without a
	// replica crashes, its last writes are still in memory. And a frequently changed collection
	// stays in memory on all hosts, so the log needs only its partial updates.
	checkpointEvery = 100 * time.Millisecond
	// checkpointBytes is the volume of changes that triggers an early checkpoint. A changed key
	// cannot be evicted until a checkpoint reports that Valkey has it.
	checkpointBytes = 512 << 10
	// maxExceptions bounds the list of exceptions in a checkpoint. A checkpoint says that Valkey
	// has all changes up to some time, except for those of the listed keys.
	maxExceptions = 1 << 14
	// replicaAckInterval is how often a replica of Valkey acknowledges its offset without being asked.
	replicaAckInterval = time.Second
)

// A note carries the position of one database (the version time up to which Valkey has its changes)
// through the log, the files and a full sync.
type note struct {
	Stored uint64 `json:"stored"`
	// hashes of the keys with earlier changes that Valkey may not have; see store.Position
	Except     []uint32   `json:"except,omitempty"`
	Watermarks watermarks `json:"beacons"`
	// Floors holds the range tombstones, encoded as hash fields. They are bytes because JSON
	// strings must be UTF-8, and a key prefix need not be.
	Floors    [][]byte `json:"floors,omitempty"`
	AllFloors bool     `json:"all_floors,omitempty"`
}

// A checkpoint records which changes Valkey had at one moment. For each database it holds the
// position (the time up to which Valkey has all changes), and for each master the watermark (the
// timestamp of its last replicated batch).
type checkpoint struct {
	watermarks watermarks
	databases  map[*Database]*databaseProgress
}

type databaseProgress struct {
	store.Position
	complete uint64 // Valkey has every change of every key up to this version time
}

// now returns a version time that is later than all changes so far.
func (t *Tier) now() uint64 { return t.c.Clock.Next(t.c.Now()).Time }

func (w *writer) hurryCheckpoint() {
	sleep.Wake(w.checkpointDue)
	sleep.Wake(w.checkpointUrgent)
}

// logPosition makes the next checkpoint log which changes of a database Valkey has, even if none of
// the database's keys has been written.
func (w *writer) logPosition(d *Database) {
	d.moved.Store(true)
	sleep.Wake(w.checkpointDue)
}

// logWatermarks requests a checkpoint in order to log the masters' watermarks. The log record of
// any database includes all watermarks, so the first database will do.
func (w *writer) logWatermarks() {
	if all := *w.tier.databases.Load(); len(all) > 0 {
		w.logPosition(all[0])
	}
}

// logCheckpoints logs which changes Valkey has (a checkpoint) whenever that is requested. It then
// lets each table evict keys, since more keys have become safe to evict. It runs until ctx ends.
func (w *writer) logCheckpoints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.checkpointDue:
		}
		w.tier.runExclusive(w.term, w.logCheckpoint) // fails only when the term has ended
		w.tier.c.Replicator.Calls.Flush()
		pause := checkpointEvery
		for _, d := range *w.tier.databases.Load() {
			d.table.Evict()
			// The table is still over MaxObjects or MaxBytes, as when more keys change in one
			// interval than it may hold. Only another checkpoint makes those keys evictable, so log
			// it soon.
			if d.table.Overfull() {
				pause = poll
			}
		}
		sleep.Until(ctx, w.checkpointUrgent, pause)
	}
}

// logCheckpoint logs the prepared checkpoint, and prepares the next. The caller holds the command
// lock exclusively.
func (w *writer) logCheckpoint() error {
	w.mu.Lock()
	// Hold w.mu throughout, so that a rescan started by rewindLocked never sees a partly applied
	// checkpoint.
	defer w.mu.Unlock()
	due := w.prepared
	w.prepared, w.unlogged = w.prepareLocked(), 0
	if w.prepared != nil {
		sleep.Wake(w.checkpointDue)
	}
	if due == nil || w != w.tier.currentWriter() {
		return nil
	}
	for _, b := range due.watermarks.All {
		if l := w.lanes[b.Slot]; l != nil {
			l.logged = b.Time
		}
	}
	w.tier.watermarks.Store(&due.watermarks)
	w.NoteLogged(due.watermarks.Epochs.Masters)
	for _, d := range *w.tier.databases.Load() {
		p := due.databases[d]
		if p == nil {
			continue
		}
		d.setPosition(&p.Position)
		d.complete.Store(p.complete)
		text := d.note()
		d.replicator.Executor.LogPosition(d.name, text)
		appendNote(d.files, text)
	}
	return nil
}

// prepareLocked returns a checkpoint, or nil if no database has progress to log. For each database,
// the checkpoint gives the time up to which Valkey has all changes.
//
// A key that has waited long for Valkey does not hold that time back, but is listed as an
// exception. Otherwise one master that is down would keep the keys of all other masters from being
// evicted.
func (w *writer) prepareLocked() *checkpoint {
	now, overdue := w.tier.now(), time.Now().Add(-checkpointEvery)
	next := &checkpoint{watermarks{Owner: w.owner, At: now, Losses: w.losses, Epochs: w.currentEpochs()}, map[*Database]*databaseProgress{}}
	for _, d := range *w.tier.databases.Load() {
		moved := d.scanned.Load() == w.pass.Load() && !d.damaged.Load() && d.moved.Swap(false)
		if moved {
			next.databases[d] = &databaseProgress{store.Position{Time: now, Except: map[uint32]bool{}}, now}
		}
	}
	if len(next.databases) == 0 {
		return nil
	}
	// Exclude the writes that the masters have not stored.
	for _, c := range w.changes {
		if !c.isStored() {
			next.exclude(c, c.oldest(), c.first.round.began.After(overdue))
		}
	}
	// Exclude the writes that Valkey's replicas have not acknowledged. Without WAIT, replicas
	// acknowledge only once a second, so allow for that delay.
	for _, l := range w.lanes {
		overdue := overdue
		if l.lacksWait() {
			overdue = overdue.Add(-replicaAckInterval)
		}
		for _, r := range l.receipts {
			for _, write := range r.writes {
				next.exclude(write.change, write.time, write.round.began.After(overdue))
			}
		}
		b := l.confirmed
		b.Time, b.Replicas = l.replicated, l.replicas.replicaSet
		next.watermarks.All = append(next.watermarks.All, b)
	}
	return next
}

// exclude keeps a checkpoint from claiming that Valkey has the write of c at the given version
// time. For a recent (young) write, it moves the checkpoint's time back to just before the write.
// For an older write it lists the key as an exception instead, unless that list is full.
func (cp *checkpoint) exclude(c *keyChange, time uint64, young bool) {
	p := cp.databases[c.db]
	if p == nil {
		return
	}
	p.complete = min(p.complete, time-1)
	if young || len(p.Except) == maxExceptions {
		p.Time = min(p.Time, time-1)
		c.db.moved.CompareAndSwap(false, young)
	} else {
		p.Except[store.ExceptionOf(c.element.Key)] = true
	}
}

func (d *Database) setPosition(p *store.Position) {
	d.tier.c.Observe(p.Time)
	d.db.LogWholeUpTo(p.Time)
	d.table.UpdateTierPosition(p)
	d.orphans.dropStored(p)
}

// note encodes the database's position (the time up to which Valkey has all changes) for the log
// and the files. It includes the masters' watermarks and the range tombstones.
func (d *Database) note() string {
	p := d.table.TierPosition()
	n := note{Stored: p.Time, Except: slices.Collect(maps.Keys(p.Except)), Watermarks: *d.tier.watermarks.Load(), AllFloors: d.floors.whole.Load()}
	for _, field := range d.floors.fields() {
		n.Floors = append(n.Floors, []byte(field))
	}
	text, _ := json.Marshal(n) // cannot fail for strings and numbers
	return string(rune(positionNote)) + string(text)
}

func parseNote(text string) (n note, err error) {
	err = json.Unmarshal([]byte(text), &n)
	if err != nil || slices.ContainsFunc(n.Watermarks.All, func(b watermark) bool { return b.Slot < 0 || b.Slot >= masters.Slots }) {
		return n, fmt.Errorf("%w: the position of the tier", changelog.ErrRecord)
	}
	return n, nil
}

// readPosition applies a note that says up to which time Valkey has the database's changes.
func (d *Database) readPosition(body string) error {
	n, err := parseNote(body)
	if err != nil {
		return err
	}
	p := &store.Position{Time: n.Stored, Except: map[uint32]bool{}}
	for _, key := range n.Except {
		p.Except[key] = true
	}
	d.setPosition(p)
	if n.Watermarks.At >= d.tier.watermarks.Load().At {
		d.tier.watermarks.Store(&n.Watermarks)
		d.tier.link.Load().followEpochs(&n.Watermarks)
	}
	// Adopt the record's range tombstones. If the record was written for an earlier tier, adopt
	// only those that had not reached that tier yet.
	sameTier := n.Watermarks.Owner == d.tier.link.Load().owner
	for _, field := range n.Floors {
		if k, stamp, ok := format.ParseFloor(string(field)); ok && (sameTier || p.Lacks("", stamp.Time)) {
			d.floors.raise(k, stamp)
		}
	}
	d.floors.whole.CompareAndSwap(false, sameTier && n.AllFloors)
	return nil
}

// appendNote writes the tier's bookkeeping text to the journal. It uses a journal.Touched record
// without a key. The sink may be nil.
func appendNote(to journal.Sink, text string) {
	if to != nil {
		to.Append(journal.Touched, cache.Change{Op: cache.Remove, Element: cache.Element{Value: cache.Value{Bytes: text}}})
	}
}

// Follow applies, on a replica, the primary's log record of which changes Valkey has. It does not
// retain text.
func (d *Database) Follow(text string) error {
	before := d.tier.watermarks.Load()
	if err := d.readNote(text); err != nil {
		return err
	}
	after := d.tier.watermarks.Load()
	if after.Losses != before.Losses {
		d.tier.repairDue.Store(true)
	}
	// Tell the client about new masters, so that this host does not use a replaced master if it
	// becomes the primary.
	for _, b := range after.All {
		known := slices.ContainsFunc(before.All, func(old watermark) bool { return old.Slot == b.Slot && old.Addr == b.Addr })
		if !known && b.Addr != "" {
			d.tier.Client().Expect(b.Slot, b.Addr)
		}
	}
	appendNote(d.files, strings.Clone(text))
	d.table.Evict()
	return nil
}

// Export writes a record of which changes Valkey has. The record precedes the keys of a snapshot or
// a full sync, so that the reader knows which keys it may evict while loading them.
func (d *Database) Export(to journal.Output) error {
	to.Begin(d.name)
	if d.table.TierPosition() != nil { // The position is nil if the tier has just been turned off.
		appendNote(to, d.note())
	}
	to.End()
	d.orphans.export(to)
	return to.Flush()
}

// Restore must be called for each record of the files or of a full sync, before the table applies
// the record.
func (d *Database) Restore(kind byte, c *cache.Change, stage Stage) error {
	switch e := &c.Element; {
	// Ignore an orphan, which may belong to an earlier tier.
	case stage == Copying && e.Key == "" && strings.HasPrefix(e.Value.Bytes, string(rune(changeNote))):
		return nil
	case kind == journal.Touched && e.Key == "":
		return d.readNote(e.Value.Bytes)
	case kind == journal.Range:
		d.noteFloor(c.Op, e)
	}
	d.notes.begun = d.notes.begun && stage != Copying
	d.keepEvicted(kind, c)
	return nil
}

// NoteDamage records that this host's files have lost records. A range tombstone may then be
// missing, and a collection may lack members although its stamp is current.
//
// The scan for keys to send to Valkey therefore skips collections, which could overwrite a complete
// copy. The later comparison with Valkey sends a collection only if Valkey does not have that
// version.
func (d *Database) NoteDamage() {
	d.floors.whole.Store(false)
	d.damaged.Store(true)
}
