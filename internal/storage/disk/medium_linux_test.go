// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// attach mounts a file system image at a new directory. It sets noauto_da_alloc, because ext4 would
// otherwise hide a missing sync when one file replaces another.
func attach(t *testing.T, snapshot string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if out, err := exec.Command("mount", "-o", "loop,noauto_da_alloc", snapshot, dir).CombinedOutput(); err != nil {
		t.Skipf("needs loop devices: %v: %s", err, out)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// Acknowledged writes survive a power failure, which unlike kill -9 also loses the page cache. The
// test simulates one by copying the image of a mounted ext4 file system, once right after a
// compaction. It also runs without the ext4 journal, which can hide a missing fsync.
func TestPowerLoss(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	for name, options := range map[string]string{"with a journal": "has_journal", "without": "^has_journal"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			snapshot := filepath.Join(t.TempDir(), "medium")
			err := os.WriteFile(snapshot, nil, 0o600)
			if err == nil {
				err = os.Truncate(snapshot, 16<<20)
			}
			if err != nil {
				t.Fatal(err)
			}
			if out, err := exec.Command("mkfs.ext4", "-q", "-F", "-O", options, snapshot).CombinedOutput(); err != nil {
				lab.Missing(t, fmt.Sprintf("needs mkfs.ext4: %v: %s", err, out))
			}
			dir := attach(t, snapshot)
			c := config(t)
			c.Dir, c.ByStamp, c.CompactAtRemovals = filepath.Join(dir, "r"), true, 9
			d, _ := start(t, c)
			const rounds = 4
			shows := false
			for round := range rounds {
				d.Note(putOf("old", fmt.Sprint("v", round), round))
				for i := range 10 { // the next round removes nine of these keys, which triggers a compaction
					d.Note(putOf(fmt.Sprint("k", round, i), "v", round))
					if round > 0 && i > 0 {
						d.Note(removeOf(cache.Remove, fmt.Sprint("k", round-1, i), round))
					}
				}
				flush(t, d)
				packed := uint64(round)
				eventually(t, func() bool { return d.Status().Packed >= packed })
				if round == rounds-1 {
					afterLoss(t, snapshot, c, round, "") // nothing was written since the compaction
				}
				d.Note(putOf("last", fmt.Sprint("v", round), round))
				flush(t, d)
				if err := os.WriteFile(filepath.Join(dir, fmt.Sprint("unsynced", round)), []byte("v"), 0o600); err != nil {
					t.Fatal(err)
				}
				shows = afterLoss(t, snapshot, c, round, fmt.Sprint("v", round)) || shows
			}
			if !shows {
				t.Error("unsynced data survived every round, so the test did not simulate a power failure")
			}
		})
	}
}

// afterLoss mounts a copy of the file system image and checks the round's writes. It reports whether
// the unsynced control file was lost.
func afterLoss(t *testing.T, snapshot string, c Config, round int, last string) (gone bool) {
	b, err := os.ReadFile(snapshot)
	copied := filepath.Join(t.TempDir(), "copy")
	if err == nil {
		err = os.WriteFile(copied, b, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("e2fsck", "-fy", copied).CombinedOutput(); err != nil && !strings.Contains(string(out), "FILE SYSTEM WAS MODIFIED") {
		t.Fatalf("e2fsck: %v: %s", err, out)
	}
	dir := attach(t, copied)
	c.Dir = filepath.Join(dir, "r")
	d, stop := start(t, c)
	defer stop()
	expectValue(t, d, "old", fmt.Sprint("v", round))
	expectValue(t, d, fmt.Sprint("k", round, 0), "v")
	expectValue(t, d, fmt.Sprint("k", round, 9), "v")
	if last != "" {
		expectValue(t, d, "last", last)
	}
	if round > 0 {
		expectValue(t, d, fmt.Sprint("k", round-1, 1), "")
		expectValue(t, d, fmt.Sprint("k", round-1, 0), "v")
	}
	if st := d.Status(); st.Harmed > 0 || !st.Works {
		t.Errorf("round %d: status = %+v, want a working, undamaged disk", round, st)
	}
	text, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("unsynced", round)))
	return err != nil || string(text) != "v"
}
