// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backup

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/storage/vfs"
)

// A large file that is replaced or removed must be truncated before its last close, so that its space is
// not freed all at once. The test reads the size through an O_PATH descriptor, because an ordinary reader
// would prevent truncation.
func TestOldFilesAreFreedGradually(t *testing.T) {
	writeNothing := func(io.Writer) error { return nil }
	for name, remove := range map[string]func(path string) error{
		"replaced by a backup": func(path string) error { return WriteFile(path, writeNothing) },
		"left by a crash": func(path string) error {
			RemovePartial(filepath.Dir(path))
			return nil
		},
		"replaced through vfs":       func(path string) error { return vfs.WriteFile(vfs.OS{}, path, writeNothing) },
		"removed with its directory": func(path string) error { return vfs.RemoveAll(vfs.OS{}, filepath.Dir(path)) },
	} {
		dir := t.TempDir()
		if !vfs.FreesGradually(dir) {
			t.Skip("the temporary directory is not on a local file system with enough free space")
		}
		path := filepath.Join(dir, "dump"+partialSuffix)
		if err := errors.Join(os.WriteFile(path, []byte("data"), 0o600), os.Truncate(path, vfs.LargeFileSize+1)); err != nil {
			t.Fatal(err)
		}
		handle, err := os.OpenFile(path, unix.O_PATH, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer handle.Close()
		if err := remove(path); err != nil {
			t.Fatal(err)
		}
		vfs.AwaitFrees(t.Context())
		if info, _ := handle.Stat(); info.Size() > vfs.LargeFileSize {
			t.Errorf("a file that is %s was freed at once", name)
		}
	}
}
