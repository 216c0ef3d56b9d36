// SPDX-License-Identifier: Apache-2.0

package db

import (
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// An import builds its keys in a stage of each database, and then switches to them; see journal.Step.
// A host may lose its stages at any time before the switch, for example by restarting. A primary
// without the stage refuses further steps, and the import starts over. A replica without the stage
// skips the steps, and needs a full sync if the switch arrives nevertheless.

// StageTimeout is how long a host keeps the stages of an import that sends no further step.
const StageTimeout = 10 * time.Second

// Stages tracks the stages of all databases of a host. They are discarded together, so that a host
// can apply either all of an import's switches or none. The zero value is ready for use.
type Stages struct {
	Files    SnapshotPauser // nil if nothing is persistent
	Removals journal.RemovalWatches

	mu       sync.Mutex // held during each step; taken after the command lock
	staged   []*DB
	lastStep time.Time
	timeout  *time.Timer
	// unsaved has a call of Config.Replaced for each switch so far. The import ends its stages after
	// it has saved the replaced keys, so the calls are made only if the stages end in another way.
	unsaved []func()
}

// A SnapshotPauser keeps the files from being replaced by a snapshot while there is a stage, because a
// restart needs all steps of the stage. It is implemented by persist.Store.
type SnapshotPauser interface {
	PauseSnapshots() (paused bool)
	ResumeSnapshots()
}

// renewLocked must be called before a step builds on the stage of d. It returns false, and discards
// all stages, if the files cannot do without a snapshot.
func (s *Stages) renewLocked(d *DB) (renewed bool) {
	if s.Files != nil && !s.Files.PauseSnapshots() {
		s.discardLocked()
		return false
	}
	if len(s.staged) == 0 {
		s.timeout = time.AfterFunc(StageTimeout, s.expire)
	}
	if !slices.Contains(s.staged, d) {
		s.staged = append(s.staged, d)
	}
	return true
}

func (s *Stages) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if left := StageTimeout - time.Since(s.lastStep); left > 0 {
		s.timeout.Reset(left)
	} else {
		s.discardLocked()
	}
}

// noteRemoval records a client's removal, or with cache.Put its write, for the merges that must not undo it.
func (d *DB) noteRemoval(op cache.Op, name string, found bool) {
	d.keys.NoteRemoval(op, name, found)
	if s := d.config.Stages; s != nil {
		s.Removals.NoteRemoval(d.keys.Name, op, name, found)
	}
}

// discard drops all stages, because this host is about to skip a part of the log. s may be nil.
func (s *Stages) discard() {
	if s != nil {
		s.Removals.NoteGap()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.discardLocked()
	}
}

func (s *Stages) discardLocked() {
	if len(s.staged) == 0 {
		return
	}
	for _, save := range s.unsaved {
		save()
	}
	for _, d := range s.staged {
		d.keys.DropStage()
	}
	s.staged, s.unsaved = nil, nil
	s.timeout.Stop()
	if s.Files != nil {
		s.Files.ResumeSnapshots()
	}
}

// CheckStep returns journal.ErrNoStage if ApplyStep would refuse a step for lack of its stage. The
// caller uses it to apply the switches of several databases together or not at all.
func (d *DB) CheckStep(step *journal.Step) error {
	d.config.Stages.mu.Lock()
	defer d.config.Stages.mu.Unlock()
	return d.checkStepLocked(step)
}

func (d *DB) checkStepLocked(step *journal.Step) error {
	if !d.HasAllKeys() || d.partial.inFullSync.Load() {
		return journal.ErrNoStage
	}
	return d.keys.CheckStep(step)
}

// ApplyStep applies and logs a step of an import on the primary, within a group. For a switch, the caller
// must have frozen the Budget, and kept is the result of journal.Dataset.Switch.
func (d *DB) ApplyStep(now int64, step *journal.Step) (kept int, err error) {
	if step.Kind == journal.SwitchToStage {
		d.listRemovals(step)
	}
	e := cache.Element{Key: store.ImportMarker, Value: step.Value(), Attr: d.attrs.Default, Stamp: d.keys.NextStamp(now), Accessed: now}
	return d.applyStep(now, step, &change{Change: cache.Change{Op: cache.Put, Region: d.keys.Name, Element: e}, origin: cache.Application})
}

func (d *DB) listRemovals(step *journal.Step) {
	d.config.Stages.mu.Lock() // keeps the stage from being discarded meanwhile
	defer d.config.Stages.mu.Unlock()
	d.keys.ListRemovals(step)
}

// followStep applies a step from the primary's log on a replica.
func (d *DB) followStep(now int64, record *cache.Change, head string) error {
	c := &change{Change: *record, head: head, origin: cache.FromLateral}
	value := &c.Element.Value
	if size := len(value.Bytes); size > changelog.MaxCopied && size <= changelog.PartSize {
		value.Bytes = strings.Clone(value.Bytes) // the files retain a value of this size
	}
	step, err := journal.DecodeStep(value.Bytes)
	if err == nil {
		_, err = d.applyStep(now, &step, c)
	}
	if err == journal.ErrNoStage && step.Kind != journal.SwitchToStage {
		return nil
	}
	return err
}

func (d *DB) applyStep(now int64, step *journal.Step, c *change) (kept int, err error) {
	stages := d.config.Stages
	stages.mu.Lock()
	defer stages.mu.Unlock()
	if err := d.checkStepLocked(step); err != nil {
		return 0, err
	}
	defer func() { stages.lastStep = time.Now() }()
	switch step.Kind {
	case journal.SwitchToStage:
		return d.switchToStage(now, step, c), nil
	case journal.EndStage:
		d.record(c)
		d.keys.DropStage()
		if !slices.ContainsFunc(stages.staged, func(other *DB) bool { return other.keys.Stage() == step.Stage }) {
			stages.unsaved = nil
			stages.discardLocked()
		}
		return 0, nil
	}
	if !stages.renewLocked(d) {
		return 0, journal.ErrNoStage
	}
	if err := d.keys.Build(now, step, &c.Element); err != nil {
		return 0, err
	}
	d.record(c)
	return 0, nil
}

func (d *DB) switchToStage(now int64, step *journal.Step, c *change) (kept int) {
	keys, bytes, stamp := d.table.Len(), d.keys.Bytes(false), c.Element.Stamp
	// An import that has marked the database has saved the old keys before its first change.
	if stages := d.config.Stages; !d.table.Marked() {
		stages.unsaved = append(stages.unsaved, func() { d.config.Replaced(keys, bytes, stamp) })
	}
	// Log the switch first, so that a read that sees one of its keys waits for the commit, and so that
	// light hosts drop their keys.
	d.record(c)
	kept = d.keys.Switch(now, step, stamp, switchObserver{d, c.origin, stamp})
	d.invalidations.AddAll(d.table, now)
	d.table.Evict()
	return kept
}

// A switchObserver passes the changes of a switch on to the watchers.
type switchObserver struct {
	db     *DB
	origin cache.Origin
	stamp  cache.Stamp
}

func (o switchObserver) NeedsChanges() bool { return o.db.borrower.Load() != nil }

func (o switchObserver) RemovedAll(keys int) {
	o.db.watchers.NotifyRemoved(&cache.Command{Origin: o.origin}, cache.RemoveAll, "", o.stamp, keys > 0)
}

func (o switchObserver) Stored(e *cache.Element, found bool) {
	o.db.watchers.NotifyKey(e.Key)
	o.db.watchers.Send(&cache.Event{Kind: cache.Written, Element: *e, Found: found, Origin: o.origin})
}

func (o switchObserver) StoredMany() {
	o.db.watchers.NotifyKey(store.AnyKey)
	o.db.watchers.SendMissed()
}
