// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"os"
	"path/filepath"
	"testing"

	"lateral/internal/base/textfmt"
)

// The demo's suggestions must work after go run, where lateral is missing or is another program.
func TestSuggestedProgramIsTheRunningOne(t *testing.T) {
	own, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		install func(path string) error
		want    string
	}{
		"not installed": {func(string) error { return nil }, textfmt.ShellQuote(own)},
		"another build": {func(path string) error { return os.WriteFile(path, nil, 0o700) }, textfmt.ShellQuote(own)},
		"installed":     {func(path string) error { return os.Symlink(own, path) }, "lateral"},
	} {
		dir := t.TempDir()
		t.Setenv("PATH", dir)
		if err := c.install(filepath.Join(dir, "lateral")); err != nil {
			t.Fatal(err)
		}
		if got := ownProgram(); got != c.want {
			t.Errorf("%s: ownProgram() = %s, want %s", name, got, c.want)
		}
	}
}
