// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// A Host gives an Archive access to the node that it belongs to.
type Host struct {
	Name, Service string
	Node          cache.NodeID
	Lineage       Lineage
	// the file system that holds DataDir; also asked for the free space in Config.Dir
	FS      vfs.FS
	DataDir string       // "" without a state directory
	Flushes *FlushKeeper // nil unless the node keeps data on disk

	Now         func() time.Time
	Ahead       func() int64 // ms by which the regions' clock is ahead of Now
	Bytes       func() int64 // size of the node's data on disk
	KeepFlushed func() retention.Flushed
	// Attach registers the Archive with the node, which then includes the Archive's Status in its
	// own.
	Attach func(*Archive)
}

// Config configures an Archive.
type Config struct {
	Host
	// the directory of SaveFile, on the real file system; "" without a state directory
	Dir string
	// BackupDir, if set, receives the backups instead of Dir. It must exist, and several hosts may
	// share it.
	BackupDir string
	Log       *slog.Logger
	// Write writes all databases as an RDB file.
	Write func(ctx context.Context, to io.Writer) (keys, libraries int, err error)
	// Finished is called with the outcome of each backup, including a backup that lateral backup has
	// written elsewhere. It may be nil.
	Finished func(error)
}

// SaveFile is the name of the file that SAVE writes, like Redis's dbfilename.
const SaveFile = "dump.rdb"

// ImportDir is the subdirectory of Config.Dir that holds the files of an unfinished restore or
// import.
const ImportDir = "import"

// An Archive manages the restore points of a host. It is safe for concurrent use.
type Archive struct {
	c Config
	// stateDisk pins the state directory, which contains Config.Dir; see PrepareDir.
	stateDisk vfs.FS
	// backupDirIsMount is true once Config.BackupDir has been seen to be a mount point.
	backupDirIsMount atomic.Bool
	writing          chan struct{} // semaphore: only one backup is written at a time
	// semaphore: only one droppedFile is written at a time
	savingDropped chan struct{}
	undoMu        sync.Mutex // guards the undo directory and hasUndo
	// hasUndo is false if the undo directory is known to be empty, so that pruning can skip it.
	hasUndo       bool
	lastReadPoint atomic.Pointer[Point]

	mu       sync.Mutex // guards schedule, and is never held during I/O
	schedule backupSchedule
}

// New returns an Archive. Regular backups are off until SetBackups is called.
func New(c Config) *Archive {
	if c.Finished == nil {
		c.Finished = func(error) {}
	}
	return &Archive{c: c, stateDisk: vfs.Pin(vfs.OS{}, filepath.Dir(c.Dir)), writing: make(chan struct{}, 1), savingDropped: make(chan struct{}, 1), hasUndo: true}
}

// Run makes the regular backups and deletes expired undo points, until ctx is canceled.
func (a *Archive) Run(ctx context.Context) {
	a.backupDirIsMount.Store(isMountPoint(a.c.BackupDir))
	a.Refresh()
	a.c.Attach(a)
	// Clients may already be saving keys, so take the semaphore before removing what a crash has left.
	a.savingDropped <- struct{}{}
	a.removeDroppedFile()
	<-a.savingDropped
	var pruning sync.WaitGroup
	pruning.Go(func() { sleep.Every(ctx, time.Second, a.pruneUndo) })
	sleep.Every(ctx, time.Second, func() { a.backUpIfDue(ctx) })
	pruning.Wait()
}
