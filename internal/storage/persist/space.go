// SPDX-License-Identifier: Apache-2.0

package persist

import "lateral/internal/storage/vfs"

// Only a new snapshot lets the writer delete the log, and that snapshot needs free disk space. If the log took
// that space, the disk would stay full for good. So a snapshot begins early on a small disk, and the log waits
// for it if the space runs out meanwhile.

// spaceReserve is the disk space that should stay free after a snapshot has been written. It takes the
// records that were queued meanwhile, without making the disk count as full.
const spaceReserve = 4 * minFreeSpace

// checkFreeSpace measures the disk.
func (w *writer) checkFreeSpace() {
	free, err := w.c.FS.Free(w.c.Dir)
	// The file of an unfinished snapshot is not in fileBytes, and would make the room appear smaller.
	if err != nil {
		w.room = vfs.Unlimited // the next write reports a failed disk
	} else if w.running == nil && w.complete == nil {
		w.room = free + w.fileBytes()
	}
	// Report a shortage while there is still time: two snapshots must fit, and a log half their size.
	var lacking int64
	if size := w.snapshotBytes(); w.room != 0 {
		lacking = max(size*5/2-w.room, 0)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lowOnSpace, w.status.SpaceLacking = err == nil && free < minFreeSpace, lacking
}

func (w *writer) fileBytes() int64 {
	if w.log == nil {
		return w.otherBytes
	}
	return w.otherBytes + w.log.size
}

// expectedBytes estimates the size of a snapshot from the size of the data in memory.
func (w *writer) expectedBytes() int64 {
	expected := float64(w.c.Bytes() + estimateMargin)
	if w.scale != 0 {
		expected *= w.scale
	}
	return int64(expected)
}

// snapshotBytes is expectedBytes, limited to the size of the files that the snapshot would replace.
func (w *writer) snapshotBytes() int64 { return min(w.expectedBytes(), w.fileBytes()) }

// spareBytes returns the disk space that would remain after a new snapshot had been written. It is negative
// if the snapshot does not fit, and before the disk has been measured.
func (w *writer) spareBytes() int64 { return w.room - w.fileBytes() - w.snapshotBytes() }

// isRunningOutOfSpace reports whether the outdated records have taken half of the space that the next snapshot
// leaves for them.
func (w *writer) isRunningOutOfSpace() bool {
	outdated, spare := w.fileBytes()-w.snapshotBytes(), w.spareBytes()
	return spare > 0 && outdated > max(spare-spaceReserve, allowance)
}

// limitLog sets how far the files may grow while the snapshot that begins now is being written. There is no
// limit if that snapshot is not expected to fit anyway.
func (w *writer) limitLog() {
	w.maxFileBytes = vfs.Unlimited
	if spare := w.spareBytes(); spare > 0 {
		w.maxFileBytes = w.fileBytes() + max(spare-spaceReserve, spare/2)
	}
}

// leavesRoomForSnapshot reports whether the log must wait until the running snapshot has been written.
func (w *writer) leavesRoomForSnapshot() bool {
	return w.running != nil && w.fileBytes()+int64(w.queue.queuedBytes()) > w.maxFileBytes
}

// noticeFullLog handles a large block that does not fit on the disk although a snapshot would. A snapshot replaces the
// files only after the log has caught up, so the writer gives that log up, and starts over from memory.
func (w *writer) noticeFullLog() {
	if w.pending == nil || !w.pending.failed || w.running != nil || w.pending.records.bytes < minFreeSpace {
		return
	}
	// Free the part of the block that was written.
	if w.log.Truncate(w.log.size) != nil {
		return
	}
	free, err := w.c.FS.Free(w.c.Dir)
	fitsSnapshot := w.complete != nil || free > w.snapshotBytes()+minFreeSpace
	if err == nil && free < int64(w.pending.records.bytes) && fitsSnapshot {
		w.queue.drop()
	}
}
