// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"encoding/base64"
	"os"
	"strings"
	"syscall"
	"testing"

	"lateral/internal/storage/vfs"
	"lateral/internal/testutil/memfs"
)

// Each failover adds about 200 bytes to a view, up to 64 times. A host must still be able to store
// such a view, and its vote for the next one, if its disk has been full since the first view.
func TestFullDiskStoresAVoteAfterManyFailovers(t *testing.T) {
	const path = "/state/" + ViewFile
	const firstView, lastView = 600, 600 + 64*200
	record := func(size int) []byte { return []byte(strings.Repeat(strings.Repeat("x", size)+"\n", 2)) }
	disk := memfs.New()
	fsys := disk.Mount()
	fsys.MkdirAll("/state")
	if err := WriteRecord(fsys, path, record(firstView)); err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(1)

	size := lastView + base64.StdEncoding.EncodedLen(lastView)
	if err := WriteRecord(fsys, path, record(size)); err != nil {
		t.Fatalf("WriteRecord on a full disk = %v, want no error", err)
	}
	text, err := vfs.ReadFile(fsys, path)
	if got := strings.Count(string(text), "x"); got != 2*size {
		t.Errorf("stored bytes of the two lines = %d (%v), want %d", got, err, 2*size)
	}
}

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
