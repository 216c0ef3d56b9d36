// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"lateral/internal/storage/vfs"
)

// WriteFile atomically replaces the file at path with the output of write. The new file is synced,
// and is readable only by its owner. A crash may leave behind a file whose name ends in ".partial".
//
// The replaced file is truncated gradually, so path must be in one of Lateral's own directories.
func WriteFile(path string, write func(io.Writer) error) error {
	return WriteAndRename(path, write, vfs.RenameGradually)
}

// WriteAndRename writes a private temporary file next to path, syncs it, and calls rename to move it
// to path. The temporary file is removed if any step fails.
func WriteAndRename(path string, write func(io.Writer) error, rename func(from, to string) error) error {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, filepath.Base(path)+".*"+partialSuffix)
	if err != nil {
		return err
	}
	defer vfs.RemoveGradually(f.Name())
	err = write(vfs.Incremental(f, f.Sync))
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	if err := rename(f.Name(), path); err != nil {
		return err
	}
	vfs.OS{}.SyncDir(dir) // not every system can sync a directory
	return nil
}

const partialSuffix = ".partial"

// RemovePartial removes the temporary files that crashes during WriteFile have left in dir. Nothing
// else may be writing to dir.
func RemovePartial(dir string) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if filepath.Ext(f.Name()) == partialSuffix {
			vfs.RemoveGradually(filepath.Join(dir, f.Name()))
		}
	}
}
