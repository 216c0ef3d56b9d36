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

// Where regular backups, and those on request, are kept.

// backupDir returns the directory for new ones, or "". Each node has its own within Config.BackupDir, because it
// deletes the old and the unfinished files that it finds there.
func (a *Archive) backupDir() string {
	if a.c.BackupDir == "" {
		return a.ownDir(backupsDir)
	}
	return filepath.Join(a.c.BackupDir, a.c.Name+"-"+a.c.Service)
}

// backupFiles includes those from before Config.BackupDir was set, which so are restored and pruned as the others are.
func (a *Archive) backupFiles() []Point {
	return filesIn(slices.Compact([]string{a.backupDir(), a.ownDir(backupsDir)})...)
}

// prepareBackupDir does not make Config.BackupDir itself, whose absence may mean that a disk is not mounted.
func (a *Archive) prepareBackupDir() error {
	if a.c.BackupDir == "" {
		return nil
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
		return fmt.Errorf("backup-dir %s is read-only for the service; under systemd, name it in ReadWritePaths", a.c.BackupDir)
	}
	return fmt.Errorf("backup-dir: %w", err)
}

// reserveIn returns the space that a backup must leave free in a directory: none on another disk than the data's.
func (a *Archive) reserveIn(dir string) int64 {
	if vfs.OnDifferentDisks(dir, a.c.DataDir) {
		return 0
	}
	return retention.Reserve(a.c.Bytes())
}
