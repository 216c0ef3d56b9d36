// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"testing"

	"lateral/internal/testutil/lab"
)

func fileContains(t *testing.T, d *Disk, text string) bool {
	t.Helper()
	content, err := os.ReadFile(d.file(""))
	if err != nil {
		t.Fatal(err)
	}
	return bytes.Contains(content, []byte(text))
}

func TestNewFileWhoseSyncHasFailedIsRemoved(t *testing.T) {
	host := lab.New(t, lab.Options{Hosts: 1}).Hosts[0]
	volume := host.MountDisk(host.Dir + "/disk")
	volume.FillPool()
	settings := config(t)
	settings.Dir = volume.Path("r")
	d := Open(settings)
	defer d.Close()
	if _, err := os.Stat(d.file("")); d.Status().Works || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Stat = %v, status %+v; want the file removed and the disk not working", err, d.Status())
	}
}

// A process that is killed after a failed sync can leave pages beyond the end of bbolt's allocated
// area. Open must discard them.
func TestOpenDiscardsTheUnusedEndOfTheFile(t *testing.T) {
	settings := config(t)
	d, stop := start(t, settings)
	d.Note(putOf("k", "v", 1))
	flush(t, d)
	stop()
	const leftover = "a page of a failed transaction"
	f, err := os.OpenFile(d.file(""), os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte(leftover), 1<<20)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}

	d, _ = start(t, settings)
	expectValue(t, d, "k", "v")
	if fileContains(t, d, leftover) {
		t.Error("the file still has the page")
	}
}
