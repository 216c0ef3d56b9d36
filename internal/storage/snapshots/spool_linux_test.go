// SPDX-License-Identifier: Apache-2.0

//go:build ci

package snapshots

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
	"lateral/internal/storage/vfs"
)

func filledSpool(t *testing.T, dir string, blocks int) *Spool {
	s := NewSpool(dir, 0, store.NewBudget(func() int64 { return 0 }))
	value := cache.Value{Bytes: strings.Repeat("v", spoolBlock)}
	for i := range blocks {
		s.Add(&cache.Element{Key: fmt.Sprint(i), Value: value, Attr: &cache.DefaultAttributes})
		if err := s.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

func TestSpoolIsSyncedAndFreedGradually(t *testing.T) {
	dir := t.TempDir()
	if !vfs.FreesGradually(dir) {
		t.Skip("the temporary directory is not on a local file system with enough free space")
	}
	s := filledSpool(t, dir, vfs.LargeFileSize/spoolBlock+1)
	if s.unsynced >= spoolSync {
		t.Errorf("%d bytes were written without a sync", s.unsynced)
	}
	// An O_PATH descriptor lets the test read the file's size after Close. An ordinary descriptor would
	// count as a reader and prevent truncation.
	handle, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", s.file.Fd()), unix.O_PATH, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer handle.Close()
	s.Close()
	vfs.AwaitFrees(t.Context())
	if info, _ := handle.Stat(); info.Size() > vfs.LargeFileSize {
		t.Error("the file was freed at once")
	}
}

// Reading a spool fails if a page of its file has become zeros, as can happen after a failed fsync.
func TestLostPageFailsTheSpool(t *testing.T) {
	s := filledSpool(t, t.TempDir(), 2)
	defer s.Close()
	if _, err := s.file.WriteAt(make([]byte, 4096), 4096); err != nil {
		t.Fatal(err)
	}
	if err := s.Each(func(*cache.Element) bool { return true }); !errors.Is(err, errSpoolDamaged) {
		t.Errorf("Each = %v, want errSpoolDamaged", err)
	}
}
