// SPDX-License-Identifier: Apache-2.0

package vfs

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// minFreeSpace is the free space in bytes below which a disk counts as nearly full. It is more than
// the node can write between two steps.
const minFreeSpace = 512 << 20

// zfsMagic is the file system type of ZFS, which package unix lacks.
const zfsMagic = 0x2fc12fc1

// RemoveGradually removes a file or an empty directory, like os.Remove. A large file is freed in the
// background.
func RemoveGradually(path string) error {
	return unlink(path, func() error { return os.Remove(path) })
}

// RenameGradually renames a file, like os.Rename. If that replaces a large file, the replaced file is freed
// in the background.
func RenameGradually(from, to string) error {
	return unlink(to, func() error { return os.Rename(from, to) })
}

// unlink calls removeName, which takes the name path from a file. It holds a large file open
// meanwhile, so that the kernel does not free the file.
func unlink(path string, removeName func() error) error {
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() <= LargeFileSize || !FreesGradually(path) {
		return removeName()
	}
	// Without O_NONBLOCK, the call would wait if another process holds a lease on the file.
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return removeName()
	}
	defer releaseFile(f, true)
	return removeName()
}

// CloseGradually closes a temporary file. If the file is large, writable and has no name left, it is freed
// in the background. The caller must not use f afterwards, and must not have duplicated its
// descriptor.
func CloseGradually(f *os.File) { releaseFile(f, false) }

// releaseFile queues f to be freed gradually if that is both useful and safe, and otherwise closes f.
// syncData is stored in removedFile.syncData.
func releaseFile(f *os.File, syncData bool) {
	var stat unix.Stat_t
	err := unix.Fstat(int(f.Fd()), &stat)
	// A file without links can never get one again, so the link count needs no later check.
	if err != nil || stat.Nlink > 0 || stat.Size <= LargeFileSize || !isWritable(f) || !isOnGradualDisk(f) {
		f.Close()
		return
	}
	dir, err := openParent(f.Name())
	if err != nil {
		f.Close()
		return
	}
	enqueueRemoved(uint64(stat.Dev), newRemovedFile(f, dir, syncData))
}

func isWritable(f *os.File) bool {
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	return err == nil && flags&unix.O_ACCMODE != unix.O_RDONLY
}

// openParent opens the directory whose sync makes the removal of path durable. That is the parent
// of path, or the nearest remaining ancestor if the parent has been removed too.
func openParent(path string) (*os.File, error) {
	for {
		parent := filepath.Dir(path)
		dir, err := os.Open(parent)
		if !errors.Is(err, fs.ErrNotExist) || parent == path {
			return dir, err
		}
		path = parent
	}
}

// FreesGradually reports whether the file system that contains path is currently suitable for freeing
// files gradually: it is local, and not nearly full.
func FreesGradually(path string) bool {
	var disk unix.Statfs_t
	return unix.Statfs(path, &disk) == nil && allowsGradual(&disk)
}

func isOnGradualDisk(f *os.File) bool {
	var disk unix.Statfs_t
	return unix.Fstatfs(int(f.Fd()), &disk) == nil && allowsGradual(&disk)
}

func allowsGradual(disk *unix.Statfs_t) bool {
	// Overlayfs is left out on purpose. A lease on its files does not reveal mappings, or readers of
	// the underlying directory.
	switch uint32(disk.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.TMPFS_MAGIC, zfsMagic:
		return disk.Bavail*uint64(disk.Bsize) >= minFreeSpace
	}
	return false
}

// PendingFrees returns how many bytes this process is about to free on the file system that contains
// dir. It leaves out files that are known to have a reader.
func PendingFrees(dir string) int64 {
	var stat unix.Stat_t
	if unix.Stat(dir, &stat) != nil {
		return 0
	}
	return pendingByDevice()[uint64(stat.Dev)]
}

// AwaitFrees blocks until all removed files without a reader have been freed, or ctx is done. A command
// calls it before exiting, so that its files do not stall a service on the same disk.
func AwaitFrees(ctx context.Context) {
	for ctx.Err() == nil && len(pendingByDevice()) > 0 {
		time.Sleep(minReclaimPause)
	}
}
