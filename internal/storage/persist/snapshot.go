// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/changelog"
)

const (
	snapshotBlock = 256 << 10
	// snapshotSync is the number of bytes after which a growing snapshot is synced, so that a sync
	// of the log never has to wait for the whole snapshot.
	snapshotSync = 8 << 20

	// A snapshot is due when the files exceed twice its expected size by more than allowance bytes.
	// For snapshotPause after each snapshot, busyAllowance applies instead. Otherwise a small, busy
	// region would write snapshots constantly.
	allowance      = 256 << 10
	busyAllowance  = 64 << 20
	snapshotPause  = 10 * time.Second
	snapshotRetry  = 5 * time.Second
	estimateMargin = 64 << 10
)

// A Snapshot is a snapshot file that is being written. Config.Snapshot fills it with records.
type Snapshot struct {
	store   *Store
	file    *file
	aborted atomic.Bool
	region  string
	records []byte
	synced  int64
	// the queue's end offset when the snapshot finished; used only by checkCommit
	logEnd int64
}

// Region begins the records of a region.
func (s *Snapshot) Region(name string) error {
	err := s.writeBlock(false)
	s.region = name
	return err
}

// Append copies a record into memory.
func (s *Snapshot) Append(kind byte, c cache.Change) {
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

// compaction holds the writer's state for replacing the files with a snapshot.
type compaction struct {
	running  *Snapshot
	finished chan error // receives the result of the running snapshot; nil if none is running
	// a finished snapshot that waits for the log to be synced before it is committed, or nil
	complete *Snapshot

	requested bool // true if a requested snapshot has been started but not committed
	// true if the current log was created for a snapshot that is not committed yet
	rotated  bool
	estimate int64 // Config.Bytes when the last snapshot began
	// the last snapshot's actual size divided by its estimate; 0 before the first snapshot
	scale         float64
	lastAt        time.Time
	failedAt      time.Time
	noticedPauses uint64 // queue.pauses when noticePause last ran

	aside    []string // files to move to asideDir instead of deleting them
	asideDir string
}

// needsSnapshot reports whether a snapshot is required regardless of the size of the files.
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
	if w.log == nil || w.log.version != Version || w.needsSnapshot() {
		return true
	}
	excess := w.fileBytes() - 2*w.expectedBytes()
	return excess > busyAllowance || (excess > allowance && time.Since(w.lastAt) >= snapshotPause) || w.isRunningOutOfSpace()
}

// beginSnapshot switches to a new log, and starts a goroutine that writes the snapshot with the
// same number.
func (w *writer) beginSnapshot() {
	stage, ok := w.queue.maySnapshot()
	if w.log == nil && stage == fullSyncDone {
		// the queue may hold records from before the full sync, and there is no old log to write
		// them to
		w.queue.drop()
	} else if !ok || w.pending != nil {
		return
	}
	// A retry after a failed snapshot reuses the log that was created for it. A full sync always
	// needs a new log.
	fresh := w.log == nil
	if fresh || !w.rotated || stage == fullSyncDone {
		if err := w.rotate(); err != nil {
			w.snapshotFailed(err)
			return
		}
		w.rotated = true
	}
	// Resume logging before the snapshot reads the regions, so that every change is in the snapshot
	// or in the log.
	if fresh {
		w.queue.accept()
	}
	if stage == fullSyncDone {
		w.queue.beginSaving()
	}
	f, err := createFile(w.c.FS, w.path(w.number, temporarySuffix), 0)
	if err != nil {
		w.snapshotFailed(err)
		return
	}
	asked := w.compact.Swap(false)
	w.requested = w.requested || asked
	snapshot, finished := &Snapshot{store: w.Store, file: f}, make(chan error, 1)
	w.running, w.finished, w.estimate = snapshot, finished, w.c.Bytes()
	w.limitLog()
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

// commitSnapshot renames the finished snapshot to its final name, and removes the files that it
// replaces.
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
	// A restart would load this snapshot and its log from here on, even if earlier records were
	// dropped.
	w.rotated, w.orphaned, w.requested = false, false, false
	w.otherBytes, w.lastAt, w.needed = f.size, time.Now(), []string{w.path(w.number, snapshotSuffix)}
	w.scale = float64(f.size+estimateMargin) / float64(w.estimate+estimateMargin)
	w.publishBound()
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

// listSuperseded schedules the files numbered below number to be moved to a backup directory, if
// Supersede has been called.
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

// moveAside moves the files in w.aside to the backup directory. It syncs both directories, because
// if a power failure undid the move, the next start would delete the files as obsolete.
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
