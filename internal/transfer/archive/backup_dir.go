// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// backupDir returns the directory for new backups, or "" if there is none. Each node uses its own
// subdirectory of Config.BackupDir, because it deletes the old and unfinished files that it finds
// there.
func (a *Archive) backupDir() string {
	if a.c.BackupDir == "" {
		return a.ownDir(backupsDir)
	}
	return filepath.Join(a.c.BackupDir, a.c.Name+"-"+a.c.Service)
}

// backupFiles returns all backups, newest first. It includes the backups made before
// Config.BackupDir was set, so that they can still be restored and are still pruned.
func (a *Archive) backupFiles() []Point {
	return filesIn(slices.Compact([]string{a.backupDir(), a.ownDir(backupsDir)})...)
}

// prepareBackupDir creates this node's subdirectory of Config.BackupDir. It does not create
// Config.BackupDir itself, whose absence may mean that a disk is not mounted.
func (a *Archive) prepareBackupDir() error {
	if a.c.BackupDir == "" {
		return nil
	}
	if isMountPoint(a.c.BackupDir) {
		a.backupDirIsMount.Store(true)
	} else if a.backupDirIsMount.Load() {
		return fmt.Errorf("the disk of backup-dir %s is no longer mounted", a.c.BackupDir)
	}
	err := os.Mkdir(a.backupDir(), 0o700)
	switch {
	case err == nil:
		return vfs.OS{}.SyncDir(a.c.BackupDir)
	case errors.Is(err, fs.ErrExist):
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("backup-dir %s does not exist", a.c.BackupDir)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("backup-dir %s is read-only for the service; under systemd, add it to ReadWritePaths", a.c.BackupDir)
	}
	return fmt.Errorf("backup-dir: %w", err)
}

func isMountPoint(dir string) bool { return vfs.OnDifferentDisks(dir, filepath.Dir(dir)) }

// reserveIn returns how many bytes a backup in dir must leave free. This is 0 if dir is on a
// different disk from the data.
func (a *Archive) reserveIn(dir string) int64 {
	if vfs.OnDifferentDisks(dir, a.c.DataDir) {
		return 0
	}
	return retention.Reserve(a.c.Bytes())
}
