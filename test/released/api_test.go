// SPDX-License-Identifier: Apache-2.0

//go:build ci

package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// breaksPath is the list of deliberate breaks of the public API.
const breaksPath = "test/released/testdata/api-breaks.txt"

// TestPublicAPI checks that apidiff finds no incompatible change in a public package.
func TestPublicAPI(t *testing.T) {
	baseline := apiBaseline(t)
	t.Parallel()
	apidiff := lab.Tool(t, "bin/apidiff")
	if _, err := os.Stat(apidiff); err != nil {
		lab.Missing(t, "needs apidiff in "+filepath.Dir(apidiff))
	}
	exported := filepath.Join(t.TempDir(), "exported")
	for _, pkg := range publicPackages(t, baseline) {
		outputOf(t, baseline, apidiff, "-w", exported, pkg)
		// The exit status is 0 whatever the report says.
		if report := outputOf(t, lab.Root(t), apidiff, "-incompatible", exported, pkg); report != "" {
			t.Errorf("%s has incompatible changes; if they are deliberate, see %s:\n%s", pkg, breaksPath, report)
		}
	}
}

// apiBaseline returns the source tree whose API the working tree must keep. That is the latest
// release, or the last commit since then that has recorded a deliberate break.
func apiBaseline(t *testing.T) (dir string) {
	t.Helper()
	lab.Long(t)
	lab.DependOnSource(t)
	latest := release.Latest()
	dir = latest.Source(t) // skips the test if the clone lacks the release
	// Look for the last commit that added a line, because a release only empties the list.
	var commit string
	for entry := range strings.SplitSeq(outputOf(t, lab.Root(t), "git", "log", "--format=%x00%H", "--numstat", latest.Commit+"..HEAD", "--", breaksPath), "\x00") {
		if words := strings.Fields(entry); commit == "" && len(words) > 1 && words[1] != "0" {
			commit = words[0]
		}
	}
	if commit == "" {
		return dir
	}
	return release.Release{Name: commit, Commit: commit}.Source(t)
}

// publicPackages returns the import paths that a program can use of the module in dir.
func publicPackages(t *testing.T, dir string) (paths []string) {
	t.Helper()
	const libraries = `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`
	for path := range strings.FieldsSeq(outputOf(t, dir, "go", "list", "-f", libraries, "./...")) {
		if !strings.HasPrefix(path, "lateral/internal/") && !strings.HasPrefix(path, "lateral/test/") {
			paths = append(paths, path)
		}
	}
	if len(paths) == 0 {
		t.Fatalf("%s has no public packages", dir)
	}
	return paths
}

// outputOf runs a program in dir, and returns its standard output.
func outputOf(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s in %s: %v\n%s", cmd, dir, err, &stderr)
	}
	return string(out)
}
