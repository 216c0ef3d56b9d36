// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// A commit of bbolt syncs its data pages, and then one of the two meta pages at the beginning of the file. Either sync
// may fail. With a Protection the file stays in use, and has to be whole after a reboot.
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
				volume.FreePool()
				d, stop = start(t, settings)
			} else {
				volume.FreePool()
				d.Mend(t.Context())
				flush(t, d)
				holds(t, d, "during", value)
			}
			d.Note(putOf("after", "v", 30))
			flush(t, d)
			stop()

			volume.Reboot()
			d, _ = start(t, settings)
			holds(t, d, "before", "v")
			holds(t, d, "after", "v")
			if !c.stops {
				holds(t, d, "during", value)
			}
		})
	}
}
