// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"errors"
	"maps"
	"sync"
	"time"

	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

const (
	// writeEvery is the interval between log blocks. It is short enough to leave most of MaxBehind
	// for the write itself.
	writeEvery = 200 * time.Millisecond
	// notesEvery is how often an idle writer checks the notes.
	notesEvery = time.Second
	// tickJitter keeps work from being put off to the next tick because the previous tick was late.
	tickJitter = writeEvery / 2
)

// A writer is the state of the goroutine that writes the log. Before Start it belongs to Load.
type writer struct {
	*Store
	log    *file  // nil if there is none to append to
	number uint64 // number of the current log, or of the newest file if there is no log
	// true if the log does not continue the earlier files, and is valid only once its snapshot is
	// committed
	orphaned   bool
	otherBytes int64 // total size of the files other than the current log

	room         int64 // the disk space that the files have or could still take; 0 until it has been measured
	maxFileBytes int64 // the size up to which the files may grow while a snapshot is being written

	// needed lists the paths of the snapshot and the earlier logs that the current log continues.
	needed     []string
	checkedAt  time.Time // when noticeDeletion last ran
	dirFailure error     // the last result of Config.RepairDir

	bound syncedBound // of the current log

	pending *pendingBlock // the block that has yet to be written and synced successfully, or nil
	// true if the log is empty or ends with an empty block, which proves that the earlier blocks
	// were synced
	sealed  bool
	notes   map[string]string
	notesAt time.Time
	// the position at which the log's last block ends; zero if the log is empty
	logEnd   streamPoint
	reported bool // the present problem has been logged
	failing  bool // the value of Status.Failing that was last reported

	compaction
	result error // the error that Close returns
}

// A pendingBlock is a log block that has not been synced yet.
type pendingBlock struct {
	head    blockHead
	records recordBatch
	// true if the block includes every record that was queued when it was requested
	all    bool
	failed bool // an attempt to write or sync it has failed
}

func (w *writer) run() {
	defer close(w.done)
	var saver sync.WaitGroup
	stopSaver := make(chan struct{})
	saver.Go(func() { w.saveBounds(stopSaver) })
	defer saver.Wait()
	defer close(stopSaver)
	tick := time.NewTimer(writeEvery)
	defer tick.Stop()
	armed := writeEvery // the interval for which tick is set; 0 after it has fired
	for due := true; ; {
		if due {
			w.step()
			w.report()
		}
		// An idle writer only has to check its notes and its files.
		interval := writeEvery
		if w.sealed && w.pending == nil && w.running == nil && !w.needsSnapshot() && w.queue.rest() {
			interval = notesEvery
		}
		if interval != armed {
			tick.Reset(sleep.Aligned(interval))
		}
		armed, due = interval, true
		select {
		case <-tick.C:
			armed = 0
			w.checkFreeSpace()
		case <-w.queue.wake:
		case <-w.queue.resumed:
			due = false // the new records wait for the next tick, unless a client needs them sooner
		case err := <-w.finished:
			w.endSnapshot(err)
		case <-w.stop:
			w.result = w.finish()
			w.tail.close(w.result == nil)
			return
		}
	}
}

func (w *writer) step() {
	if time.Since(w.checkedAt) >= deletionCheckEvery-tickJitter {
		w.noticeDeletion()
	}
	w.noticeFullLog()
	w.noticeOverflow()
	all := !w.leavesRoomForSnapshot() && w.writeAndKeep(false)
	w.noticeFullSync()
	w.noticePause()
	if all && w.complete != nil {
		w.commitSnapshot()
	}
	if w.isSnapshotDue() {
		w.beginSnapshot()
	}
}

// noticeOverflow closes the log if the queue has dropped records, because later records cannot be
// appended across the gap. A new log and snapshot will follow.
func (w *writer) noticeOverflow() {
	since, dropped := w.queue.oldest()
	if !dropped || w.log == nil {
		return
	}
	w.abortSnapshot()
	w.log.Close()
	w.otherBytes += w.log.size
	w.log, w.pending, w.orphaned = nil, nil, true
	w.noteUnsynced(since)
}

// write writes and syncs the next block, and reports whether the log has all that was appended before the call.
func (w *writer) write(last bool) (all bool) {
	if w.log == nil {
		return false
	}
	if w.pending != nil {
		synced := w.syncPending()
		if !synced {
			return false
		}
	}
	b := w.nextBlock(last)
	// Skip the write if nothing has changed, and the log already ends with an empty block.
	if b.records.bytes == 0 && len(b.head.notes) == 0 && b.head.end == w.logEnd && w.sealed && !last {
		return b.all
	}
	w.pending = b
	return w.syncPending() && b.all
}

// nextBlock builds the next block from the queued records and the notes that have changed.
func (w *writer) nextBlock(last bool) *pendingBlock {
	if invariant.Enabled {
		w.checkSynced()
	}
	var notes map[string]string
	if last || w.areNotesDue() {
		// read the notes before taking the records, so that they describe no change that the block
		// lacks
		notes, w.notesAt = w.c.Notes(), time.Now()
	}
	stable := w.c.Stable()
	queued, _ := w.queue.oldest()
	// record the age of the queued records before taking them, or Status would report them as
	// durable
	earlier := w.noteUnsynced(queued)
	b := new(pendingBlock)
	b.records, b.all = w.queue.take()
	b.head = w.newHead()
	b.head.last, b.head.stable, b.head.end = last && b.all, stable, b.records.end
	// Store the notes only if no records stayed in the queue, because the notes may describe them.
	if b.all {
		maps.DeleteFunc(notes, func(name, value string) bool { return w.notes[name] == value })
		b.head.notes = notes
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	// correct the recorded age, in case the records belong to an open transaction and have stayed
	// in the queue
	w.unsynced = cmp.Or(earlier, b.records.since)
	return b
}

// areNotesDue reports whether the next block should store the notes that have changed. Computing
// them takes longer than a small write, so the blocks that clients wait for do it only as often as
// the periodic blocks would.
func (w *writer) areNotesDue() bool {
	age := time.Since(w.notesAt)
	if w.queue.isAwaited() {
		return age >= writeEvery
	}
	queued, _ := w.queue.oldest()
	return !queued.IsZero() || !w.sealed || age >= notesEvery-tickJitter
}

// noteUnsynced records since as the time of the oldest change that is not durable, unless a time is
// already recorded. It returns the previously recorded time.
func (w *writer) noteUnsynced(since time.Time) (earlier time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier = w.unsynced
	w.unsynced = cmp.Or(earlier, since)
	return earlier
}

// syncPending writes and syncs the pending block. A retry writes the whole block again, because
// after a failed sync it is unknown what has reached the disk.
func (w *writer) syncPending() (ok bool) {
	b := w.pending
	if b.failed {
		vfs.DropCacheFrom(w.log, w.log.size)
	}
	end, err := w.log.writeBlock(b.head.encode(), b.records.chunks)
	if err == nil && w.queue.isAwaited() {
		w.log.pad(end)
	}
	if err == nil {
		err = w.log.Sync()
	}
	b.failed = err != nil
	w.progress.Add(1)
	if err == nil {
		w.log.size, w.pending = end, nil
		w.advanceBound(b)
		w.sealed, w.logEnd = b.records.bytes == 0, b.head.end
		maps.Copy(w.notes, b.head.notes)
		w.queue.recycle(b.records)
	}
	// A log that follows dropped records makes nothing durable until its snapshot is committed.
	if err == nil && !w.orphaned {
		w.queue.anchor()
	}
	if w.sealed {
		sleep.Wake(w.tail.wake) // the log is idle, so the tail can shrink its files
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failure = err
	if err == nil && w.sealed {
		w.tailFailure = nil
	}
	w.status.Bytes = w.otherBytes + w.log.size
	if err == nil && !w.orphaned {
		w.unsynced = time.Time{}
	}
	return err == nil
}

// rotate creates the next log, and makes it the current one. There must be no pending block.
func (w *writer) rotate() error {
	if invariant.Enabled {
		w.checkSynced()
	}
	if w.dirFailure != nil {
		return w.dirFailure
	}
	if w.log != nil {
		if err := w.log.trimPadding(); err != nil {
			return err
		}
	}
	// The header records the previous log's length, so that Load can detect a log whose end is
	// missing.
	follows, previousSalt := int64(followsNoData), uint32(0)
	switch {
	case w.orphaned:
		follows, w.needed = followsBreak, nil
	case w.log != nil:
		follows, previousSalt = w.log.size, w.log.salt
	}
	next, err := createFile(w.c.FS, w.path(w.number+1, logSuffix), follows)
	if err != nil {
		return err
	}
	err = errors.Join(next.Sync(), w.c.FS.SyncDir(w.c.Dir))
	if err != nil {
		next.Close()
		w.c.FS.Remove(next.path)
		return err
	}
	if w.log != nil {
		w.log.Close()
		w.otherBytes += w.log.size
		w.needed = append(w.needed, w.log.path)
	}
	w.bound.salt, w.bound.previousSalt, w.bound.size = next.salt, previousSalt, next.size
	// Forget which notes have been written, so that the new log gets all of them. The older logs
	// may be deleted.
	w.log, w.number, w.sealed = next, w.number+1, true
	w.notes, w.notesAt, w.logEnd = map[string]string{}, time.Time{}, streamPoint{}
	return nil
}

// report logs the beginning and the end of a problem.
func (w *writer) report() {
	st := w.Status()
	if st.Failing != w.failing && w.c.FaultChanged != nil {
		w.c.FaultChanged()
	}
	w.failing = st.Failing
	problem := st.Problem
	switch {
	case problem != "" && !w.reported:
		w.c.Log.Error("the data is not safe on disk", "because", problem)
	case problem == "" && w.reported:
		w.c.Log.Info("the data is on disk again")
	}
	w.reported = problem != ""
}

// finish writes the remaining records during Close, when the regions have stopped changing.
func (w *writer) finish() error {
	w.noticeDeletion()
	w.noticeOverflow()
	w.noticeFullSync()
	w.ResumeSnapshots()
	w.noticePause()
	// Abort a snapshot that would only save space, but start and await one that is required.
	if !w.needsSnapshot() {
		w.abortSnapshot()
	}
	if w.finished == nil && w.complete == nil && w.needsSnapshot() {
		w.write(false)
		w.beginSnapshot()
	}
	if w.finished != nil {
		w.endSnapshot(<-w.finished)
	}
	all := w.writeAndKeep(true)
	w.noticeFullSync()
	if all && w.complete != nil {
		w.commitSnapshot()
	}
	w.abortSnapshot()
	if w.log != nil {
		w.log.trimPadding() // after an error, the next start removes the zeros
		w.log.Close()
	}
	// The shutdown is clean if a restart would load everything. A full sync that was still
	// receiving data is no error, because the old files remain valid.
	if all && !w.orphaned && w.queue.stage() <= inFullSync {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.failure, w.snapshotFailure, errors.New("the last changes were not written"))
}
