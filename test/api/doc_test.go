// SPDX-License-Identifier: Apache-2.0

//go:build ci

// Package api protects the interfaces that programs, scripts and dashboards rely on.
package api

import (
	"flag"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

var update = flag.Bool("update", false, "write what the packages export now")

// public are the packages that programs import.
var public = []string{"lateral", "lateral/cache", "lateral/ccf", "lateral/fields", "lateral/httpsession", "lateral/lateraltest",
	"lateral/metrics", "lateral/scsstore", "lateral/secret", "lateral/web"}

// The public packages keep every declaration recorded in testdata. Run with -update to record new
// declarations from `go doc -all`.
func TestExported(t *testing.T) {
	lab.DependOnSource(t)
	for _, pkg := range public {
		doc, err := exec.Command("go", "doc", "-all", pkg).Output()
		if err != nil {
			t.Fatalf("go doc %s: %v", pkg, err)
		}
		now := declared(string(doc))
		file := filepath.Join("testdata", strings.ReplaceAll(pkg, "/", "_")+".txt")
		if *update {
			if err := os.WriteFile(file, []byte(strings.Join(slices.Sorted(maps.Keys(now)), "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		frozen, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for d := range strings.Lines(string(frozen)) {
			if d = strings.TrimSuffix(d, "\n"); !now[d] {
				t.Errorf("%s no longer has: %s", pkg, d)
			}
		}
	}
}

// declared extracts the declarations from go doc output, without comments. Fields and interface
// methods are prefixed with their type's declaration.
func declared(doc string) map[string]bool {
	all := map[string]bool{}
	started := false // the package comment precedes the first heading
	block := ""      // the type, var ( or const ( that a line is in
	for line := range strings.Lines(doc) {
		line, _, _ = strings.Cut(strings.TrimRight(line, "\n"), " //")
		text := strings.Join(strings.Fields(line), " ")
		if block == "var (" || strings.HasPrefix(text, "var ") {
			text, _, _ = strings.Cut(text, " = ") // a variable's value is not part of the API
		}
		switch {
		case slices.Contains([]string{"CONSTANTS", "VARIABLES", "FUNCTIONS", "TYPES"}, line):
			started = true
		case !started || text == "" || strings.HasPrefix(line, "    ") || strings.HasPrefix(text, "//"):
		case line == "}" || line == ")":
			block = ""
		case block != "":
			all[block+" "+text] = true
		default:
			all[text] = true
			if strings.HasSuffix(text, "{") || strings.HasSuffix(text, "(") {
				block = text
			}
		}
	}
	return all
}
