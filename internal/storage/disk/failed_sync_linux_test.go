// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// A bbolt commit syncs its data pages, and then one of the two meta pages at the start of the file.
// Either sync may fail. With Protection set, the file stays in use and must be intact after a reboot.
func TestElementsAfterAFailedSyncOutlastAReboot(t *testing.T) {
	for _, c := range []struct {
		name             string
		failsMeta, stops bool
	}{
		{name: "data pages"},
		{name: "data pages, then a restart", stops: true},
		{name: "meta page", failsMeta: true},
		{name: "meta page, then a restart", failsMeta: true, stops: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			host := lab.New(t, lab.Options{Hosts: 1}).Hosts[0]
			volume := host.MountDisk(host.Dir + "/disk")
			settings := config(t)
			settings.Dir, settings.Protection = volume.Path("r"), func() Protection { return ProtectAll }
			d, stop := start(t, settings)
			for i := range 10 { // this leaves free pages that have been written, so that a small commit needs no new block
				d.Note(putOf("before", "v", i))
				flush(t, d)
			}

			volume.FillPool()
			value := strings.Repeat("x", 100_000)
			if c.failsMeta {
				volume.FailBlocks("r/"+elementsFile, 2)
				value = "v"
			}
			d.Note(putOf("during", value, 20))
			if err := d.Flush(t.Context()); err == nil {
				t.Fatal("no sync has failed")
			}
			if c.stops {
				stop()
				if !c.failsMeta && fileContains(t, d, value) {
					t.Error("the pages of the failed transaction are still in the page cache")
				}
				volume.FreePool()
				d, stop = start(t, settings)
			} else {
				volume.FreePool()
				d.Repair(t.Context())
				flush(t, d)
				expectValue(t, d, "during", value)
			}
			d.Note(putOf("after", "v", 30))
			flush(t, d)
			stop()

			volume.Reboot()
			d, _ = start(t, settings)
			expectValue(t, d, "before", "v")
			expectValue(t, d, "after", "v")
			if !c.stops {
				expectValue(t, d, "during", value)
			}
		})
	}
}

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
