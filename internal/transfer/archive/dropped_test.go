// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive/retention"
)

// A fixedDisk reports a chosen amount of free space.
type fixedDisk struct {
	vfs.OS
	free int64
}

func (d *fixedDisk) Free(string) (int64, error) { return d.free, nil }

const dataBytes = 100 << 20

func archiveOn(t *testing.T, disk *fixedDisk, maxFlushed int64) *Archive {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	return New(Config{Dir: dir, Log: log, Host: Host{FS: disk, Now: time.Now, Bytes: func() int64 { return dataBytes },
		Flushes:     OpenFlushKeeper(FlushKeeperConfig{FS: disk, DataDir: dir, Log: log}),
		KeepFlushed: func() retention.Flushed { return retention.Flushed{For: time.Hour, Max: maxFlushed} }}})
}

func TestSavingKeysDisplacesNoOlderPoint(t *testing.T) {
	const content = "keys"
	disk := &fixedDisk{free: retention.Reserve(dataBytes)}
	a, writes := archiveOn(t, disk, 1<<30), 0
	save := func() (string, error) {
		return a.KeepDropped(t.Context(), BeforeRemoval, Replaced{}, int64(len(content)), func(to io.Writer) error {
			writes++
			_, err := io.WriteString(to, content)
			return err
		})
	}
	// The first restore point may use the reserved free disk space, but a second may not.
	first, err := save()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := save(); err == nil || writes != 1 || !a.CanUndo(first) {
		t.Errorf("%d writes leave %+v: %v; want the second save refused and the first kept", writes, a.Summaries(), err)
	}
	disk.free += 1 << 20
	if _, err := save(); err != nil || !a.CanUndo(first) {
		t.Errorf("with enough space, %+v are left: %v", a.Summaries(), err)
	}
}

func TestFlushThatDoesNotFitIsPredicted(t *testing.T) {
	for _, c := range []struct {
		free, maxFlushed int64
		kept             bool
	}{{1 << 30, 1 << 30, true}, {1 << 30, dataBytes, false}, {dataBytes, 1 << 30, false}} {
		why := archiveOn(t, &fixedDisk{free: c.free}, c.maxFlushed).WhyFlushNotKept(2*dataBytes, dataBytes)
		if strings.Contains(why, "the saved state takes") == c.kept || (why == "") != c.kept {
			t.Errorf("%+v: WhyFlushNotKept = %q, want a reason only if the flush is not kept", c, why)
		}
	}
}
