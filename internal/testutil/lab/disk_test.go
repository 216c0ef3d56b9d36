// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

var diskContent = bytes.Repeat([]byte("x"), 4*diskBlock)

func newDisk(t *testing.T) *Disk {
	h := New(t, Options{Hosts: 1}).Hosts[0]
	return h.MountDisk(h.Dir + "/disk")
}

// writeSynced writes diskContent to a new file, calls fsync, and returns the result of the fsync.
func writeSynced(t *testing.T, path string) error {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.Write(diskContent); err != nil {
		t.Fatal(err)
	}
	return f.Sync()
}

func (d *Disk) hasContent(name string) bool {
	content, _ := os.ReadFile(d.Path(name))
	return bytes.Equal(content, diskContent)
}

func TestPowerCutKeepsOnlyWhatWasSynced(t *testing.T) {
	d := newDisk(t)
	if err := errors.Join(writeSynced(t, d.Path("synced")), os.WriteFile(d.Path("unsynced"), diskContent, 0o600)); err != nil {
		t.Fatal(err)
	}
	d.CutPower()
	d.Reboot()
	if !d.hasContent("synced") || d.hasContent("unsynced") {
		t.Errorf("the synced file is whole: %v; the unsynced file is whole: %v", d.hasContent("synced"), d.hasContent("unsynced"))
	}
}

// After a failed sync, the kernel serves the data from the page cache but never writes it. The simulated disk imitates
// this behaviour.
func TestFailedSyncLeavesTheDataOnlyInThePageCache(t *testing.T) {
	d := newDisk(t)
	d.FillPool()
	if err := writeSynced(t, d.Path("file")); err == nil {
		t.Fatal("the sync succeeds although the pool is full")
	}
	d.FreePool()
	if !d.hasContent("file") {
		t.Error("the page cache lacks the data")
	}
	d.Reboot()
	if d.hasContent("file") {
		t.Error("the clean shutdown has stored the data of the failed sync")
	}
}
