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

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/remote/format"
	"lateral/internal/storage/store"
)

const (
	// checkpointEvery is the time between two checkpoints while keys change. The log gets each one only at the time
	// of the next. So memory still has the last writes of a master that crashes without a replica, and a busy
	// collection stays on all copies, so that the log needs only its effects.
	checkpointEvery = 100 * time.Millisecond
	// checkpointBytes of changes cause one earlier, since memory cannot evict them.
	checkpointBytes = 512 << 10
	// maxExceptions bounds the keys that a position passes although Valkey lacks them.
	maxExceptions = 1 << 14
	// replicaAckInterval is how often a replica of Valkey acknowledges its offset without being asked.
	replicaAckInterval = time.Second
)

// A note carries the position of one database through the log, the files and a refill.
type note struct {
	Stored     uint64     `json:"stored"`
	Except     []uint32   `json:"except,omitempty"` // see store.Position
	Watermarks watermarks `json:"beacons"`
	Floors     [][]byte   `json:"floors,omitempty"` // as fields; a name need not be UTF-8
	AllFloors  bool       `json:"all_floors,omitempty"`
}

// positionNote is the first byte of a note, before its JSON. It is stored. The smaller ones are in compat.go.
const positionNote = 4

// A checkpoint is what Valkey had at one moment.
type checkpoint struct {
	watermarks watermarks
	databases  map[*Database]*progress
}

type progress struct {
	store.Position
	complete uint64 // Valkey has all changes up to this time, without an exception
}

// now returns a version time that is later than all changes so far.
func (t *Tier) now() uint64 { return t.c.Clock.Next(t.c.Now()).Time }

func (w *writer) hurry() {
	sleep.Wake(w.checkpointDue)
	sleep.Wake(w.checkpointUrgent)
}

// logPosition has the next checkpoint cover a database, although none of its keys may have been written.
func (w *writer) logPosition(d *Database) {
	d.moved.Store(true)
	sleep.Wake(w.checkpointDue)
}

// logWatermarks has a checkpoint follow. The note of any database carries the beacons.
func (w *writer) logWatermarks() {
	if all := *w.tier.databases.Load(); len(all) > 0 {
		w.logPosition(all[0])
	}
}

// logCheckpoints runs until ctx ends.
func (w *writer) logCheckpoints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.checkpointDue:
		}
		w.tier.inGroup(w.term, w.logCheckpoint) // it fails only with the term
		w.tier.c.Replicator.Calls.Flush()
		pause := checkpointEvery
		for _, d := range *w.tier.databases.Load() {
			d.table.Evict()
			if d.table.Overfull() { // MaxObjects or MaxBytes may be less than a few writes
				pause = poll
			}
		}
		sleep.Until(ctx, w.checkpointUrgent, pause)
	}
}

// logCheckpoint logs the prepared checkpoint, and prepares the next. No write runs meanwhile.
func (w *writer) logCheckpoint() error {
	w.mu.Lock()
	defer w.mu.Unlock() // a rewind must find the positions that belong to the logged beacons
	due := w.prepared
	w.prepared, w.unlogged = w.prepareLocked(), 0
	if w.prepared != nil {
		sleep.Wake(w.checkpointDue)
	}
	if due == nil || w != w.tier.current() {
		return nil
	}
	for _, b := range due.watermarks.All {
		if l := w.lanes[b.Slot]; l != nil {
			l.logged = b.Time
		}
	}
	w.tier.watermarks.Store(&due.watermarks)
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

// prepareLocked returns nil if no position has moved. A key that has waited for long becomes an exception. Otherwise one
// master that is down would keep the keys of all others in memory.
func (w *writer) prepareLocked() *checkpoint {
	now, overdue := w.tier.now(), time.Now().Add(-checkpointEvery)
	next := &checkpoint{watermarks{Owner: w.owner, At: now, Losses: w.losses}, map[*Database]*progress{}}
	for _, d := range *w.tier.databases.Load() {
		moved := d.scanned.Load() == w.pass.Load() && !d.damaged.Load() && d.moved.Swap(false)
		if moved {
			next.databases[d] = &progress{store.Position{Time: now, Except: map[uint32]bool{}}, now}
		}
	}
	if len(next.databases) == 0 {
		return nil
	}
	for _, c := range w.changes {
		if !c.isStored() {
			next.exclude(c, c.oldest(), c.first.round.began.After(overdue))
		}
	}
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

// exclude keeps a checkpoint from covering the write of a key at a version time. The position stays before a young write,
// and names an older one as an exception.
func (cp *checkpoint) exclude(c *change, time uint64, young bool) {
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
	d.old.dropStored(p)
}

// note returns the position in force as a text.
func (d *Database) note() string {
	p := d.table.TierPosition()
	n := note{Stored: p.Time, Except: slices.Collect(maps.Keys(p.Except)), Watermarks: *d.tier.watermarks.Load(), AllFloors: d.floors.whole.Load()}
	for _, field := range d.floors.fields() {
		n.Floors = append(n.Floors, []byte(field))
	}
	text, _ := json.Marshal(n) // it has only texts and numbers
	return string(rune(positionNote)) + string(text)
}

func parseNote(text string) (n note, err error) {
	err = json.Unmarshal([]byte(text), &n)
	if err != nil || slices.ContainsFunc(n.Watermarks.All, func(b watermark) bool { return b.Slot < 0 || b.Slot >= masters.Slots }) {
		return n, fmt.Errorf("%w: the position of the tier", changelog.ErrRecord)
	}
	return n, nil
}

func (d *Database) readNote(text string) error {
	body, isPosition := strings.CutPrefix(text, string(rune(positionNote)))
	if !isPosition {
		return d.readOldNote(text)
	}
	n, err := parseNote(body)
	if err != nil {
		return err
	}
	p := &store.Position{Time: n.Stored, Except: map[uint32]bool{}}
	for _, key := range n.Except {
		p.Except[key] = true
	}
	d.setPosition(p)
	d.old.begun = false
	if n.Watermarks.At >= d.tier.watermarks.Load().At {
		d.tier.watermarks.Store(&n.Watermarks)
	}
	sameTier := n.Watermarks.Owner == d.tier.link.Load().owner
	for _, field := range n.Floors {
		if k, stamp, ok := format.ParseFloor(string(field)); ok && (sameTier || p.Lacks("", stamp.Time)) {
			d.floors.raise(k, stamp)
		}
	}
	d.floors.whole.CompareAndSwap(false, sameTier && n.AllFloors)
	return nil
}

// appendNote writes a record that builds without notes ignore. The sink may be nil.
func appendNote(to journal.Sink, text string) {
	if to != nil {
		to.Append(journal.Touched, cache.Change{Op: cache.Remove, Element: cache.Element{Value: cache.Value{Bytes: text}}})
	}
}

// Follow is given each position of the primary's log, and does not keep the text.
func (d *Database) Follow(text string) error {
	before := d.tier.watermarks.Load()
	if err := d.readNote(text); err != nil {
		return err
	}
	after := d.tier.watermarks.Load()
	if after.Losses != before.Losses {
		d.tier.repairDue.Store(true)
	}
	for _, b := range after.All { // as the next primary, this host must not use a master that the log has left behind
		known := slices.ContainsFunc(before.All, func(old watermark) bool { return old.Slot == b.Slot && old.Addr == b.Addr })
		if !known && b.Addr != "" {
			d.tier.Client().Expect(b.Slot, b.Addr)
		}
	}
	appendNote(d.files, strings.Clone(text))
	d.table.Evict()
	return nil
}

// Export precedes the keys of a snapshot or a refill, so that its reader can evict while it takes them.
func (d *Database) Export(to journal.Output) error {
	to.Begin(d.name)
	if d.table.TierPosition() != nil { // else the tier has just ended
		appendNote(to, d.note())
	}
	to.End()
	d.old.export(to)
	return to.Flush()
}

// Restore is given each record of the files or of a refill, before the table is.
func (d *Database) Restore(kind byte, c *cache.Change, stage Stage) error {
	switch e := &c.Element; {
	case stage == Copying && e.Key == "" && strings.HasPrefix(e.Value.Bytes, string(rune(changeNote))): // it may be from an earlier tier
		return nil
	case kind == journal.Touched && e.Key == "":
		return d.readNote(e.Value.Bytes)
	case kind == journal.Range:
		d.noteFloor(c.Op, e)
	}
	d.old.begun = d.old.begun && stage != Copying
	d.restoreOld(kind, c)
	return nil
}

// NoteDamage follows files that have lost records. They may lack a floor, and may have a part of a collection under the
// stamp of the whole. So collections are left to the comparison, which replaces no version that Valkey has.
func (d *Database) NoteDamage() {
	d.floors.whole.Store(false)
	d.damaged.Store(true)
}
