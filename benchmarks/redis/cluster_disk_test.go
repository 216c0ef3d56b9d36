// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/storage/vfs"
)

func TestOnlyNewAlarmsFailAPhase(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	s := &system{hosts: []*host{{name: "h1", process: &harness.Process{Log: log}}}}
	for _, message := range alarmMessages {
		os.WriteFile(log, []byte(message+"\n"), 0o600)
		earlier := s.countAlarms()
		if err := s.checkAlarmsSince(earlier); err != nil {
			t.Errorf("an earlier alarm counts: %v", err)
		}
		os.WriteFile(log, []byte(message+"\n"+message+"\n"), 0o600)
		if s.checkAlarmsSince(earlier) == nil {
			t.Errorf("%q is not reported", message)
		}
	}
}

// The benchmark detects problems by searching logs for alarmMessages, so each message must still appear in Lateral's
// source.
func TestAlarmMessagesAreStillLogged(t *testing.T) {
	var source strings.Builder
	for _, dir := range []string{"storage/persist", "db/replication"} {
		paths, _ := filepath.Glob(filepath.Join("../../internal", dir, "*.go"))
		for _, path := range paths {
			text, _ := os.ReadFile(path)
			if !strings.HasSuffix(path, "_test.go") {
				source.Write(text)
			}
		}
	}
	for _, message := range alarmMessages {
		if !strings.Contains(source.String(), strconv.Quote(message)) {
			t.Errorf("Lateral no longer logs %q; update alarmMessages", message)
		}
	}
}

func TestRemovedFilesAreNoticed(t *testing.T) {
	s := &system{hosts: []*host{{process: &harness.Process{PID: os.Getpid()}}}}
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	f.Truncate(2 * vfs.LargeFileSize)
	if s.holdsRemovedFiles() {
		t.Error("a file with a name counts as removed")
	}
	os.Remove(f.Name())
	if !s.holdsRemovedFiles() {
		t.Error("the removed file is not noticed")
	}
}
