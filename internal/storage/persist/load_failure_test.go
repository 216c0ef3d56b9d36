// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

// A failingFS fails one kind of operation until it is repaired.
type failingFS struct {
	vfs.FS
	operation string
	err       error
	repaired  atomic.Bool
}

func (f *failingFS) do(operation string, call func() error) error {
	if operation == f.operation && !f.repaired.Load() {
		return f.err
	}
	return call()
}

func (f *failingFS) Remove(path string) error {
	return f.do("remove", func() error { return f.FS.Remove(path) })
}

func (f *failingFS) SyncDir(dir string) error {
	return f.do("syncdir", func() error { return f.FS.SyncDir(dir) })
}

func (f *failingFS) OpenFile(path string, flag int) (vfs.File, error) {
	opened, err := f.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return failingFile{opened, f}, nil
}

type failingFile struct {
	vfs.File
	fs *failingFS
}

func (f failingFile) Sync() error { return f.fs.do("sync", f.File.Sync) }

func (f failingFile) Truncate(size int64) error {
	return f.fs.do("truncate", func() error { return f.File.Truncate(size) })
}

// If a sync, truncation or removal fails with ENOSPC at startup, the store still loads all its data, even
// over several restarts. Once the disk works again, new writes are durable.
func TestNoFailedWritePreventsAStart(t *testing.T) {
	for _, operation := range []string{"sync", "syncdir", "truncate", "remove"} {
		t.Run(operation, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := open(t, memfs.New())
				g.writeMany(3)
				g.write(0)
				g.WriteOut() // the last write reaches the unsynced .tail files, but not the log
				disk, want := g.disk, g.last
				if _, err := createFile(disk.Mount(), dir+"/00000002.log", followsBreak); err != nil {
					t.Fatal(err)
				}
				var fsys *failingFS
				for start := range 3 {
					killProcess(g)
					fsys = &failingFS{FS: disk.Mount(), operation: operation, err: syscall.ENOSPC}
					var err error
					g, err = tryOpenOn(t, disk, fsys)
					if err != nil {
						t.Fatalf("start %d failed: %v", start, err)
					}
					if g.last != want || len(g.loaded.Damage) > 0 {
						t.Errorf("start %d loaded write %d with damage %q, want write %d and no damage", start, g.last, g.loaded.Damage, want)
					}
					time.Sleep(time.Second)
				}
				fsys.repaired.Store(true)
				time.Sleep(2 * snapshotRetry)
				g.expectKeptByReboot()
			})
		})
	}
}

func TestFirstStartOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		disk.SetSyncFailure(syscall.ENOSPC)
		g := open(t, disk)
		g.writeMany(2)
		if st := g.Status(); !st.Lagging || st.Problem == "" {
			t.Errorf("status = %+v, want a problem", st)
		}
		disk.Repair()
		time.Sleep(2 * snapshotRetry)
		g.expectKeptByReboot()
	})
}

func TestMissingWriteAccessPreventsAStart(t *testing.T) {
	for _, want := range []error{syscall.EACCES, syscall.EROFS} {
		disk := memfs.New()
		if _, err := tryOpenOn(t, disk, &failingFS{FS: disk.Mount(), operation: "sync", err: want}); !errors.Is(err, want) {
			t.Errorf("Load returned %v, want %v", err, want)
		}
	}
}
