// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPurgeKeepsOnlyBackups(t *testing.T) {
	root := t.TempDir()
	isKept := map[string]bool{
		"lateral.dump/backups/backup-1.rdb": true, "lateral.dump/backups/backup-1.json": true, "lateral.dump/dump.rdb": true,
		"lateral.dump/undo/before-restore-1.rdb": false, "lateral.dump/undo/before-restore-1.json": false, "lateral.data/settings": false,
	}
	path := func(name string) string { return filepath.Join(root, "var/lib/lateral/lateral", name) }
	for name := range isKept {
		os.MkdirAll(filepath.Dir(path(name)), 0o700)
		if err := os.WriteFile(path(name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	script, err := os.ReadFile("postrm")
	if err != nil {
		t.Fatal(err)
	}
	inRoot := strings.NewReplacer("/var/", root+"/var/", "/run/", root+"/run/", "/etc/", root+"/etc/").Replace(string(script))
	output, err := exec.Command("sh", "-c", inRoot, "postrm", "purge").CombinedOutput()
	if err != nil || !strings.Contains(string(output), "backups are kept") {
		t.Errorf("purge = %q, %v; want a note about the backups", output, err)
	}
	for name, want := range isKept {
		if _, err := os.Stat(path(name)); (err == nil) != want {
			t.Errorf("%s is kept: %t, want %t", name, err == nil, want)
		}
	}
}
