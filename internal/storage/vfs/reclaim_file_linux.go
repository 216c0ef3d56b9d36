// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"errors"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

const (
	// reclaimStepSize is the number of bytes that a disk frees, and discards, in about 10 ms.
	reclaimStepSize = 8 << 20
	// speedUpRounds is the number of rounds in the queue after which a file's steps grow by another
	// stepSize. The queue thus keeps up even if files are removed faster than the smallest steps
	// would free them.
	speedUpRounds = 256
)

// A removedFile is a large file that has no name left. Apart from pending, its fields belong to
// the queue's goroutine.
type removedFile struct {
	file *os.File
	// the directory from which the file was removed; nil once the removal is durable
	dir interface {
		Sync() error
		Close() error
	}
	// syncData is false for a temporary file, whose content may still be in the page cache only.
	// Syncing such a file would write all of it to the disk, just to free it.
	syncData bool
	rounds   int          // number of rounds that the file has spent in the queue
	pending  atomic.Int64 // disk space that the file occupies; 0 while the file has a reader
}

func newRemovedFile(file, dir *os.File, syncData bool) *removedFile {
	f := &removedFile{file: file, dir: dir, syncData: syncData}
	f.measure()
	return f
}

// measure updates f.pending, and returns the file's length. It returns 0 after an error.
func (f *removedFile) measure() (length int64) {
	const statBlockSize = 512
	var stat unix.Stat_t
	if unix.Fstat(int(f.file.Fd()), &stat) != nil {
		return 0
	}
	f.pending.Store(stat.Blocks * statBlockSize)
	return stat.Size
}

// A stepResult is the outcome of removedFile.shrink.
type stepResult int

const (
	shortened stepResult = iota
	hasReader            // the file is open elsewhere, and was left unchanged
	finished             // the file is small enough to be closed, or cannot be truncated safely
)

// shrink frees one step at the end of the file.
func (f *removedFile) shrink() stepResult {
	if f.syncRemoval() != nil {
		return finished
	}
	// Check for readers before every step, because a removed file can still be opened through /proc.
	err := f.probeLease()
	if errors.Is(err, unix.EAGAIN) {
		f.pending.Store(0)
		return hasReader
	}
	if err != nil { // leases are disabled, or the file belongs to another user
		return finished
	}
	// Cut at a multiple of stepSize. A cut inside a cached page would zero part of that page, and
	// a reader that has used sendfile may have left the page in a socket's buffer.
	steps := (f.measure() + reclaimStepSize - 1) / reclaimStepSize
	length := (steps - 1 - int64(f.rounds/speedUpRounds)) * reclaimStepSize
	if length <= 0 || f.file.Truncate(length) != nil {
		return finished
	}
	// A journaling file system frees blocks when it commits, so commit each step separately.
	if f.syncData && f.file.Sync() != nil {
		return finished
	}
	f.measure()
	return shortened
}

// syncRemoval makes the removal of the file durable, unless an earlier call has done so.
func (f *removedFile) syncRemoval() error {
	if f.dir == nil {
		return nil
	}
	err := f.dir.Sync()
	// The file may have had links in other directories, and those removals may not be synced yet.
	// Syncing the file stores its link count of zero.
	if err == nil && f.syncData {
		err = f.file.Sync()
	}
	if err == nil {
		f.dir.Close()
		f.dir = nil
	}
	return err
}

// probeLease takes a write lease and releases it again. It fails with EAGAIN if any other
// descriptor or mapping of the file exists.
func (f *removedFile) probeLease() error {
	_, err := unix.FcntlInt(f.file.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	if err == nil {
		_, err = unix.FcntlInt(f.file.Fd(), unix.F_SETLEASE, unix.F_UNLCK)
	}
	return err
}

func (f *removedFile) close() {
	f.file.Close()
	if f.dir != nil {
		f.dir.Close()
	}
}
