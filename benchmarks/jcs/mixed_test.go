// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/benchmarks/internal/harness"
)

// A table row shows the median and range of each figure, and in how many rounds the get was a hit.
func TestMixedRow(t *testing.T) {
	cells := pairing{generation: jcs2, name: "Java → Lateral"}.cells(harness.Samples{"rate": {100, 0, 300}, "lost": {0, 7, 0}, "cpuA": {1, 2, 3},
		"cpuB": {5, 5, 5}, "fresh50": {100, 200, 300}, "fresh99": {20, never, never}, "miss": {0.5, 0.6, 0.7}, "hit": {1, 0, 1}})
	want := "JCS 2.2.1|Java → Lateral|100 [0 … 300]|0 [0 … 7]|2 [1 … 3]|5|200 [100 … 300]|never [20 … never]|0.6 [0.5 … 0.7]|2 of 3"
	if got := strings.Join(cells, "|"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// For JCS 1.3, 2 and 3, the benchmark has a Java class that counts incoming updates. The default configurations and
// Lateral do not use such a class.
func TestCountingMemory(t *testing.T) {
	for e, want := range map[*engine]string{engineOf("jcs13"): "Counting13", jcs2: "Counting2", engineOf("jcs3"): "Counting3"} {
		_, err := os.Stat(filepath.Join("java", "src", "peers", want+".java"))
		if lines := e.counting(); err != nil || !strings.HasSuffix(lines[0], "=peers."+want) || strings.Contains(e.setup(full, 1, 2).String(), want) {
			t.Errorf("%s: counting() = %q, source file error %v; want class %s, outside the default setup", e.name, lines, err, want)
		}
	}
	if lines := engineOf("lateral").counting(); lines != nil {
		t.Errorf("counting() for Lateral = %q, want nil", lines)
	}
}

// When updates are lost, the report quotes the JCS log line with the cause, and skips the error that JCS logs at
// every start.
func TestLostUpdatesNoteQuotesTheCause(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	text := "SEVERE: Could not create sender\nINFO: fine\nSEVERE: Disabling lateral cache\nException in thread \"x\"\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := trouble(path); got != "SEVERE: Disabling lateral cache" {
		t.Errorf("trouble() = %q, want the line about disabling the lateral cache", got)
	}
}
