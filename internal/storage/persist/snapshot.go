// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/changelog"
)

const (
	snapshotBlock = 256 << 10
	// A snapshot is synced as it grows, so that no sync of the log has to wait for all of it.
	snapshotSync = 8 << 20

	// A snapshot is written when the files are twice as large as it would be, and so much more. The larger
	// allowance holds for a while after each, or a busy small region would do nothing but write snapshots.
	allowance      = 256 << 10
	busyAllowance  = 64 << 20
	snapshotPause  = 10 * time.Second
	snapshotRetry  = 5 * time.Second
	estimateMargin = 64 << 10
)

// A Snapshot is one that is being written.
type Snapshot struct {
	store   *Store
	file    *file
	aborted atomic.Bool
	region  string
	records []byte
	synced  int64
	logEnd  int64 // the end of the queue when it was complete; see checkCommit
}

// Region begins the records of a region.
func (s *Snapshot) Region(name string) error {
	err := s.writeBlock(false)
	s.region = name
	return err
}

// Append copies a record into memory.
func (s *Snapshot) Append(kind byte, c cache.Change) {
	s.store.queue.noteRecord(&c)
	s.records = changelog.Append(append(s.records, kind), &c, 0, s.store.c.Owner)
}

// Flush writes what has been appended, if that is enough for a block.
func (s *Snapshot) Flush() error {
	if len(s.records) < snapshotBlock {
		return nil
	}
	return s.writeBlock(false)
}

func (s *Snapshot) writeBlock(last bool) error {
	if s.aborted.Load() {
		return errAborted
	}
	if len(s.records) == 0 && !last {
		return nil
	}
	if version := s.store.queue.version(); s.file.version < version { // the file does not count yet
		s.file.version = version
		if err := s.file.writeHeader(); err != nil {
			return err
		}
	}
	h := s.store.newHead()
	h.last, h.regions = last, []string{s.region}
	end, err := s.file.writeBlock(h.encode(), [][]byte{s.records})
	if err != nil {
		return err
	}
	s.file.size, s.records = end, s.records[:0]
	s.store.progress.Add(1)
	if !last && end-s.synced < snapshotSync {
		return nil
	}
	s.synced = end
	return s.file.Sync()
}

func (s *Snapshot) write() error {
	err := s.store.c.Snapshot(s)
	if err == nil {
		err = s.writeBlock(true)
	}
	s.records = nil
	return errors.Join(err, s.file.Close())
}

// compaction is the part of the writer that replaces the files by a snapshot.
type compaction struct {
	running  *Snapshot
	finished chan error // of running; nil if there is none
	complete *Snapshot  // waits for the log to be synced beyond its end, or is nil

	requested bool    // Compact has asked for the snapshot that is not committed yet
	rotated   bool    // the log has been begun for a snapshot that is not committed yet
	estimate  int64   // Config.Bytes when the last snapshot began
	scale     float64 // from Config.Bytes to the size of the last snapshot; 0 before the first
	lastAt    time.Time
	failedAt  time.Time
	aside     []string // files to be kept in asideDir rather than removed
	asideDir  string
}

func (w *writer) needsSnapshot() bool {
	return w.orphaned || w.requested || w.compact.Load() || w.queue.stage() > inFullSync
}

func (w *writer) isSnapshotDue() bool {
	if w.running != nil || w.complete != nil || w.pending != nil {
		return false
	}
	if time.Since(w.failedAt) < snapshotRetry {
		return false
	}
	if w.log == nil || w.needsSnapshot() {
		return true
	}
	expected := float64(w.c.Bytes() + estimateMargin)
	if w.scale != 0 {
		expected *= w.scale
	}
	excess := w.otherBytes + w.log.size - 2*int64(expected)
	return excess > busyAllowance || (excess > allowance && time.Since(w.lastAt) >= snapshotPause)
}

func (w *writer) beginSnapshot() {
	stage, ok := w.queue.maySnapshot()
	if w.log == nil && stage == fullSyncDone {
		w.queue.drop() // it may have records of the old copy, and there is no log for them
	} else if !ok || w.pending != nil {
		return
	}
	fresh := w.log == nil
	if fresh || !w.rotated || stage == fullSyncDone {
		if err := w.rotate(); err != nil {
			w.snapshotFailed(err)
			return
		}
		w.rotated = true
	}
	if fresh {
		w.queue.accept()
	}
	if stage == fullSyncDone {
		w.queue.beginSaving()
	}
	f, err := createFile(w.c.FS, w.path(w.number, temporarySuffix), firstVersion, 0)
	if err != nil {
		w.snapshotFailed(err)
		return
	}
	asked := w.compact.Swap(false)
	w.requested = w.requested || asked
	snapshot, finished := &Snapshot{store: w.Store, file: f}, make(chan error, 1)
	w.running, w.finished, w.estimate = snapshot, finished, w.c.Bytes()
	go func() { finished <- snapshot.write() }()
}

func (w *writer) endSnapshot(err error) {
	snapshot := w.running
	w.running, w.finished = nil, nil
	if err != nil {
		w.c.FS.Remove(snapshot.file.path)
		w.snapshotFailed(err)
		return
	}
	w.complete = snapshot
	if invariant.Enabled {
		_, snapshot.logEnd = w.queue.positions()
	}
}

func (w *writer) abortSnapshot() {
	if w.running != nil {
		w.running.aborted.Store(true)
		<-w.finished
		w.complete, w.running, w.finished = w.running, nil, nil
	}
	if w.complete != nil {
		w.c.FS.Remove(w.complete.file.path)
		w.complete = nil
	}
}

func (w *writer) snapshotFailed(err error) {
	w.failedAt = time.Now()
	w.compact.Store(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.snapshotFailure = err
}

// commitSnapshot gives the complete snapshot its name, and removes the files before it.
func (w *writer) commitSnapshot() {
	if invariant.Enabled {
		w.checkCommit()
	}
	f, fsys := w.complete.file, w.c.FS
	w.complete = nil
	err := fsys.Rename(f.path, w.path(w.number, snapshotSuffix))
	if err == nil {
		err = fsys.SyncDir(w.c.Dir)
	}
	if err != nil {
		fsys.Remove(f.path)
		w.snapshotFailed(err)
		return
	}
	w.rotated, w.orphaned, w.requested = false, false, false
	w.otherBytes, w.lastAt = f.size, time.Now()
	w.scale = float64(f.size+estimateMargin) / float64(w.estimate+estimateMargin)
	w.queue.anchor()
	w.queue.endSaving()
	err = w.removeBefore(w.number)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.snapshotFailure, w.unsynced = err, time.Time{}
	w.status.Bytes = w.otherBytes + w.log.size
	w.status.Snapshots++
	w.status.LastSnapshot = w.c.Now()
}

// listSuperseded marks the files before a number to be kept, once Supersede has been called.
func (w *writer) listSuperseded(number uint64) error {
	w.mu.Lock()
	dir := w.keptIn
	w.mu.Unlock()
	if dir == "" || w.asideDir != "" {
		return nil
	}
	files, err := w.list()
	if err != nil {
		return err
	}
	w.asideDir = dir
	for _, f := range files {
		if f.number < number {
			w.aside = append(w.aside, f.path)
		}
	}
	return nil
}

func (w *writer) removeBefore(number uint64) error {
	fsys := w.c.FS
	if err := w.listSuperseded(number); err != nil {
		return err
	}
	if err := w.moveAside(); err != nil {
		return err
	}
	files, err := w.list()
	for _, f := range files {
		if f.number < number {
			err = errors.Join(err, fsys.Remove(f.path))
		}
	}
	return err
}

// moveAside syncs the directories, because a start removes files that a power failure has brought back.
func (w *writer) moveAside() error {
	fsys := w.c.FS
	if len(w.aside) == 0 {
		return nil
	}
	if err := fsys.MkdirAll(w.asideDir); err != nil {
		return err
	}
	for len(w.aside) > 0 {
		if err := fsys.Rename(w.aside[0], filepath.Join(w.asideDir, filepath.Base(w.aside[0]))); err != nil {
			return err
		}
		w.aside = w.aside[1:]
	}
	return errors.Join(fsys.SyncDir(w.asideDir), fsys.SyncDir(w.c.Dir))
}
