// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/flushed"
	"lateral/internal/transfer/archive/retention"
)

// A Host is a node as an Archive uses it.
type Host struct {
	Name, Service string
	Node          cache.NodeID
	FS            vfs.FS          // of DataDir; it reports the free space of Config.Dir too
	DataDir       string          // "" without a state directory
	Flushes       *flushed.Keeper // nil unless the node keeps data on disk

	Now         func() time.Time
	Ahead       func() int64 // ms by which the clock of the regions is ahead of Now
	Bytes       func() int64 // of the data on disk
	KeepFlushed func() retention.Flushed
	// Attach makes the Archive's Status a part of the node's.
	Attach func(*Archive)
}

// Config is what an Archive is made from.
type Config struct {
	Host
	Dir string // of SaveFile, on the machine's file system; "" without a state directory
	// BackupDir takes the backups in place of Dir, unless it is "". It must exist, and hosts may share it.
	BackupDir string
	Log       *slog.Logger
	// Write writes all databases as an RDB file.
	Write func(ctx context.Context, to io.Writer) (keys int, err error)
}

// SaveFile is Redis's dbfilename.
const SaveFile = "dump.rdb"

// ImportDir, within Config.Dir, has the files of a restore or import until it is finished.
const ImportDir = "import"

// An Archive is the restore points of a host. Its methods may be called concurrently.
type Archive struct {
	c             Config
	writing       chan struct{} // full while a backup is written
	undoMu        sync.Mutex    // guards the directory of undo.go, and hasUndo
	hasUndo       bool
	lastReadPoint atomic.Pointer[Point]

	mu       sync.Mutex // guards schedule, and is never held during I/O
	schedule backupSchedule
}

// New returns an Archive that makes no regular backups yet.
func New(c Config) *Archive {
	return &Archive{c: c, writing: make(chan struct{}, 1), hasUndo: true}
}

// Run makes the regular backups and deletes what has expired, until ctx ends.
func (a *Archive) Run(ctx context.Context) {
	a.Refresh()
	a.c.Attach(a)
	var pruning sync.WaitGroup
	pruning.Go(func() { sleep.Every(ctx, time.Second, a.pruneUndo) })
	sleep.Every(ctx, time.Second, func() { a.backUpIfDue(ctx) })
	pruning.Wait()
}
