// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/storage/vfs"
)

// A node whose volume is unmounted writes nothing to the mount point, refuses writes, and recovers when the volume
// is back. A symbolic link stands in for the mount.
func TestUnmountedVolumeIsADiskFault(t *testing.T) {
	volume := t.TempDir()
	mountPoint, err := os.MkdirTemp("/dev/shm", "lateral-test-")
	if err == nil {
		defer os.RemoveAll(mountPoint)
	}
	if !vfs.OnDifferentDisks(volume, mountPoint) {
		t.Skip("there is no second file system")
	}
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		leadTo := func(target string) {
			link := filepath.Join(s.dir, "1")
			if err := errors.Join(os.Symlink(target, link+".new"), os.Rename(link+".new", link)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		leadTo(volume)
		r, _ := lateral.In(s.start(1, ""), "R", lateral.Text)
		s.put("1", "R", "before", "v")

		leadTo(mountPoint)
		if err := r.Put(t.Context(), "during", "v"); !errors.Is(err, cache.ErrDiskFault) {
			t.Errorf("Put without the volume = %v, want %v", err, cache.ErrDiskFault)
		}
		leadTo(volume)
		s.put("1", "R", "later", "v")
		leadTo(mountPoint)
		s.stop(1)
		if names, _ := (vfs.OS{}).ReadDir(mountPoint); len(names) > 0 {
			t.Errorf("the mount point has %q, want nothing", names)
		}

		leadTo(volume)
		s.start(1, "")
		s.expectKeys(1, "before", "later")
	})
}
