// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"lateral/internal/storage/vfs"
)

// WriteFile replaces a file by what write writes, or leaves it as it is. The new file is synced, and only its
// owner can read it. After a crash a file whose name ends in ".partial" may be left.
func WriteFile(path string, write func(io.Writer) error) error {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, filepath.Base(path)+".*"+partialSuffix)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	err = write(vfs.Incremental(f, f.Sync))
	if err == nil {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	vfs.OS{}.SyncDir(dir) // not every system can sync a directory
	return nil
}

const partialSuffix = ".partial"

// RemovePartial removes what crashes during WriteFile have left in a directory, which has no other writer.
func RemovePartial(dir string) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if filepath.Ext(f.Name()) == partialSuffix {
			os.Remove(filepath.Join(dir, f.Name()))
		}
	}
}
