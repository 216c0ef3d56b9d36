// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

func TestSecuredRecordOutlastsAReboot(t *testing.T) {
	const path = "/state/" + ViewFile
	disk := memfs.New()
	fsys := disk.Mount()
	fsys.MkdirAll("/state")
	if err := WriteRecord(fsys, path, []byte("old\nold\n")); err != nil {
		t.Fatal(err)
	}
	// The first line is overwritten in place, as on a full disk, and its sync fails.
	f, _ := fsys.OpenFile(path, os.O_RDWR)
	f.WriteAt([]byte("new\n"), 0)
	disk.SetSyncFailure(syscall.EIO)
	f.Sync()
	disk.Kill()
	disk.Repair()

	if err := SyncRecord(disk.Mount(), path); err != nil {
		t.Fatal(err)
	}
	disk.Reboot()
	if text, err := vfs.ReadFile(disk.Mount(), path); !strings.HasPrefix(string(text), "new\n") {
		t.Errorf("the record begins with %.4q (%v), want new", text, err)
	}
}
