// SPDX-License-Identifier: Apache-2.0

//go:build ci

// Package api protects the interfaces that programs rely on.
package api

import (
	"bufio"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// TestUnusedMethodsAreNotLinked fails if the program can look a method up by a variable name or by
// index, as Kong.Parse and text/template do. The linker then keeps every exported method, and the
// program grows by half.
func TestUnusedMethodsAreNotLinked(t *testing.T) {
	lab.Sequential(t)
	lab.DependOnSource(t)
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w -dumpdep", "-o", filepath.Join(t.TempDir(), "lateral"), "lateral/cmd/lateral")
	out, err := build.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := build.Start(); err != nil {
		t.Fatal(err)
	}
	var first, last string
	linked := false
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 16<<20) // the name of a type spells out its fields
	for lines.Scan() {
		last = lines.Text()
		linked = linked || strings.HasPrefix(last, "main.main -> ")
		if first == "" && strings.Contains(last, "<ReflectMethod>") {
			first = last
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	if err := build.Wait(); err != nil || !linked {
		t.Fatalf("the linker printed no dependencies of main: %v: %s", err, last)
	}
	if first != "" {
		t.Errorf("methods are looked up by reflection: %s\ngo build -ldflags=-dumpdep ./cmd/lateral shows the callers", first)
	}
}
