// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/storage/vfs"
)

// A backup fails instead of landing in the empty mount point of its disk, and succeeds once the disk is
// back. A symbolic link stands in for the mount.
func TestNoBackupLandsInAMountPoint(t *testing.T) {
	volume, err := os.MkdirTemp("/dev/shm", "lateral-test-")
	if err == nil {
		defer os.RemoveAll(volume)
	}
	if !vfs.OnDifferentDisks(volume, t.TempDir()) {
		t.Skip("there is no second file system")
	}
	for name, configure := range map[string]func(path string) Config{
		"state directory": func(path string) Config { return Config{Dir: filepath.Join(path, "lateral.dump")} },
		"backup-dir":      func(path string) Config { return Config{BackupDir: path} },
	} {
		t.Run(name, func(t *testing.T) {
			mountPoint, path := t.TempDir(), filepath.Join(t.TempDir(), "disk")
			leadTo := func(target string) {
				if err := errors.Join(os.Symlink(target, path+".new"), os.Rename(path+".new", path)); err != nil {
					t.Fatal(err)
				}
			}
			leadTo(volume)
			c := configure(path)
			c.Host, c.Log = Host{FS: vfs.OS{}, Now: time.Now, Bytes: new(atomic.Int64).Load, DataDir: t.TempDir()}, slog.New(slog.DiscardHandler)
			c.Write = func(context.Context, io.Writer) (int, int, error) { return 1, 0, nil }
			a := New(c)
			for _, target := range []string{volume, mountPoint, volume} {
				leadTo(target)
				if _, err := a.backUp(t.Context(), Regular); (err == nil) != (target == volume) {
					t.Errorf("backup with the disk mounted = %v: error = %v", target == volume, err)
				}
			}
			if names, _ := (vfs.OS{}).ReadDir(mountPoint); len(names) > 0 {
				t.Errorf("the mount point has %q, want nothing", names)
			}
		})
	}
}
