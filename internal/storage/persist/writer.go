// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"cmp"
	"errors"
	"maps"
	"time"

	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
)

const (
	// writeEvery leaves most of MaxBehind to the disk.
	writeEvery = 200 * time.Millisecond
	// notesEvery is how often an idle writer checks the notes.
	notesEvery = time.Second
)

// A writer is the state of the goroutine that writes the log. Before Start it belongs to Load.
type writer struct {
	*Store
	log        *file  // nil if there is none to append to
	number     uint64 // of the newest log, or of the newest file if there is none
	orphaned   bool   // the log continues no data, and counts only with its snapshot
	otherBytes int64  // bytes of the other files

	pending  *pendingBlock // written in vain so far, or nil
	sealed   bool          // the log ends with a block without records
	notes    map[string]string
	notesAt  time.Time
	logEnd   streamPoint // of the log's last block; zero without one
	reported bool        // the present problem has been logged

	compaction
	result error // of Close
}

// A pendingBlock is one that has not been synced yet.
type pendingBlock struct {
	head    blockHead
	records recordBatch
	all     bool // no earlier record is still queued
	failed  bool // an attempt to write or sync it has failed
}

func (w *writer) run() {
	defer close(w.done)
	tick := time.NewTicker(writeEvery)
	defer tick.Stop()
	for {
		w.step()
		w.report()
		select {
		case <-tick.C:
		case <-w.queue.wake:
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
	w.noticeOverflow()
	all := w.writeAndKeep(false)
	w.noticeFullSync()
	if all && w.complete != nil {
		w.commitSnapshot()
	}
	if w.isSnapshotDue() {
		w.beginSnapshot()
	}
}

// noticeOverflow gives up the log if the queue has dropped records.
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
	w.upgradeLog()
	if b.records.bytes == 0 && len(b.head.notes) == 0 && b.head.end == w.logEnd && w.sealed && !last {
		return b.all
	}
	w.pending = b
	return w.syncPending() && b.all
}

// upgradeLog precedes the first block with effects, so that an earlier release refuses the files by their version.
// A snapshot that is under way or due has that version itself.
func (w *writer) upgradeLog() {
	_, mayRotate := w.queue.maySnapshot()
	if w.log.version < w.queue.version() && mayRotate && w.finished == nil && w.complete == nil && !w.needsSnapshot() {
		w.rotate() // after a failure the block goes to the present log, which this release reads all the same
	}
}

func (w *writer) nextBlock(last bool) *pendingBlock {
	if invariant.Enabled {
		w.checkSynced()
	}
	var notes map[string]string
	queued, _ := w.queue.oldest()
	if last || !queued.IsZero() || time.Since(w.notesAt) >= notesEvery {
		notes, w.notesAt = w.c.Notes(), time.Now() // first, so that they describe no more than the block has
	}
	stable := w.c.Stable()
	queued, _ = w.queue.oldest()
	earlier := w.noteUnsynced(queued) // before the records leave the queue, or Status would take them for durable
	b := new(pendingBlock)
	b.records, b.all = w.queue.take()
	b.head = w.newHead()
	b.head.last, b.head.stable, b.head.end = last && b.all, stable, b.records.end
	if b.all {
		maps.DeleteFunc(notes, func(name, value string) bool { return w.notes[name] == value })
		b.head.notes = notes
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unsynced = cmp.Or(earlier, b.records.since) // an open transaction has stayed in the queue
	return b
}

// noteUnsynced records a change that is not durable unless there is an older one, which it returns.
func (w *writer) noteUnsynced(since time.Time) (earlier time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier = w.unsynced
	w.unsynced = cmp.Or(earlier, since)
	return earlier
}

// syncPending writes the pending block. After a failure it writes all of it again, since a failed sync leaves it
// unknown what has reached the disk.
func (w *writer) syncPending() (ok bool) {
	b := w.pending
	if b.failed {
		vfs.DropCacheFrom(w.log, w.log.size)
	}
	end, err := w.log.writeBlock(b.head.encode(), b.records.chunks)
	if err == nil {
		err = w.log.Sync()
	}
	b.failed = err != nil
	w.progress.Add(1)
	if err == nil {
		w.log.size, w.pending = end, nil
		w.sealed, w.logEnd = b.records.bytes == 0, b.head.end
		maps.Copy(w.notes, b.head.notes)
		w.queue.recycle(b.records)
	}
	if err == nil && !w.orphaned {
		w.queue.anchor()
	}
	if w.sealed {
		sleep.Wake(w.tail.wake) // to free its space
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

// rotate begins the next log. The present one has no pending block.
func (w *writer) rotate() error {
	if invariant.Enabled {
		w.checkSynced()
	}
	follows := int64(followsNoData)
	switch {
	case w.orphaned:
		follows = followsBreak
	case w.log != nil:
		follows = w.log.size
	}
	next, err := createFile(w.c.FS, w.path(w.number+1, logSuffix), w.queue.version(), follows)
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
	}
	w.log, w.number, w.sealed = next, w.number+1, true
	w.notes, w.notesAt, w.logEnd = map[string]string{}, time.Time{}, streamPoint{}
	return nil
}

// report logs the beginning and the end of a problem.
func (w *writer) report() {
	problem := w.Status().Problem
	switch {
	case problem != "" && !w.reported:
		w.c.Log.Error("the data is not safe on disk", "because", problem)
	case problem == "" && w.reported:
		w.c.Log.Info("the data is on disk again")
	}
	w.reported = problem != ""
}

// finish writes what is left when the regions have stopped changing.
func (w *writer) finish() error {
	w.noticeOverflow()
	w.noticeFullSync()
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
		w.log.Close()
	}
	if all && !w.orphaned && w.queue.stage() <= inFullSync {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.failure, w.snapshotFailure, errors.New("the last changes were not written"))
}
