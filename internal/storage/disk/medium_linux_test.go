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

	"lateral/cache"
	"lateral/internal/testutil/lab"
)

// attach mounts an image of a file system at a new directory, one that writes nothing unless
// it is synced: by default ext4 syncs a file that replaces another.
func attach(t *testing.T, snapshot string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	if out, err := exec.Command("mount", "-o", "loop,noauto_da_alloc", snapshot, dir).CombinedOutput(); err != nil {
		t.Skipf("needs loop devices: %v: %s", err, out)
	}
	t.Cleanup(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// TestPowerLoss: unlike kill -9 a power loss also loses what only the kernel has. Acknowledged
// writes are on the medium: they are in a copy of the medium that is made at that moment; also
// if the file system has no journal, which would write more than is synced, and the file was
// compacted a moment before.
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
				for i := range 10 { // nine of which are removed in the next round, and the file is then compacted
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
				t.Error("what was not synced is there, too: the test shows nothing")
			}
		})
	}
}

// afterLoss checks a copy of the medium. It reports whether unsynced data is missing.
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
		t.Fatalf("%v: %s", err, out)
	}
	dir := attach(t, copied)
	c.Dir = filepath.Join(dir, "r")
	d, stop := start(t, c)
	defer stop()
	holds(t, d, "old", fmt.Sprint("v", round))
	holds(t, d, fmt.Sprint("k", round, 0), "v")
	holds(t, d, fmt.Sprint("k", round, 9), "v")
	if last != "" {
		holds(t, d, "last", last)
	}
	if round > 0 {
		holds(t, d, fmt.Sprint("k", round-1, 1), "")
		holds(t, d, fmt.Sprint("k", round-1, 0), "v")
	}
	if st := d.Status(); st.Harmed > 0 || !st.Works {
		t.Errorf("round %d: %+v", round, st)
	}
	text, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("unsynced", round)))
	return err != nil || string(text) != "v"
}
