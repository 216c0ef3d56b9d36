// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// mount mounts a small file system in memory at a new directory.
func mount(t *testing.T, size string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		lab.Missing(t, fmt.Sprintf("a small file system cannot be mounted: %v", err))
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// A full disk drops its elements, reports the loss, and works again once there is free space. Keys
// that were removed in the meantime do not come back.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	// In real time, the writer could reopen the file before the test has seen the failure.
	synctest.Test(t, func(t *testing.T) {
		c := config(t)
		c.Dir = mount(t, "1m")
		d, stop := start(t, c)
		d.Note(putOf("removed", "v", 1))
		flush(t, d)
		big := strings.Repeat("x", 10_000)
		for i := 0; d.Status().Works; i++ {
			d.Note(putOf(fmt.Sprint("k", i), big, i))
			d.Flush(t.Context())
			if i > 500 {
				t.Fatal("the disk still works after writing 5 MB to a 1 MB file system")
			}
		}
		if st := d.Status(); !strings.Contains(st.Why, "no space") || st.Failures == 0 || st.Lost == 0 {
			t.Errorf("status = %+v, want a 'no space' failure and lost elements", st)
		}
		d.Note(removeOf(cache.Remove, "removed", 2))
		d.Note(putOf("meanwhile", "v", 3))
		expectValue(t, d, "k0", "")
		eventually(t, func() bool { return d.Status().Works })
		expectValue(t, d, "removed", "")
		expectValue(t, d, "k0", "")
		d.Note(putOf("later", "v", 4))
		flush(t, d)
		stop()
		d, _ = start(t, c)
		expectValue(t, d, "later", "v")
		expectValue(t, d, "removed", "")
	})
}

// On a read-only file system, the disk reports that it cannot store anything. It does not serve
// existing elements, because it could not record their removal.
func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := config(t)
		c.Dir = mount(t, "4m")
		d, stop := start(t, c)
		d.Note(putOf("k", "v", 1))
		flush(t, d)
		stop()
		if err := syscall.Mount("", c.Dir, "", syscall.MS_REMOUNT|syscall.MS_RDONLY, ""); err != nil {
			t.Fatal(err)
		}
		d, stop = start(t, c)
		expectValue(t, d, "k", "")
		d.Note(putOf("k2", "v", 2))
		if st := d.Status(); st.Works || !strings.Contains(st.Why, "read-only") || st.Lost != 1 {
			t.Errorf("status = %+v, want a read-only failure and one lost element", st)
		}
		if err := d.Flush(t.Context()); err == nil {
			t.Error("Flush on a read-only file system succeeded, want an error")
		}
		if err := syscall.Mount("", c.Dir, "", syscall.MS_REMOUNT, ""); err != nil {
			t.Fatal(err)
		}
		eventually(t, func() bool { return d.Status().Works })
		expectValue(t, d, "k", "") // a removal could have been missed while the disk was read-only
		stop()
		if _, err := os.Stat(d.file("")); err != nil {
			t.Error(err)
		}
	})
}
