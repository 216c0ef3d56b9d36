// SPDX-License-Identifier: Apache-2.0

package packagetest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

var (
	buildMu sync.Mutex
	built   = map[string]bool{} // by version
)

// Dist returns a directory with the binary and the .deb of the working tree, which report the given
// version. Each version is built once per test process. Dist skips the test unless LATERAL_FULL is set.
func Dist(t *testing.T, version string) string {
	t.Helper()
	lab.Long(t)
	// Each test binary uses its own directory, because go test runs packages in parallel.
	dir := filepath.Join(lab.Tool(t, "packages"), filepath.Base(os.Args[0]), version)
	buildMu.Lock()
	defer buildMu.Unlock()
	if !built[version] {
		lab.DependOnSource(t)
		Shell(t, lab.Root(t), `go run ./packaging -arch amd64 -format deb -version "$1" -out "$2"`, version, dir)
		built[version] = true
	}
	return dir
}

// Debs returns the paths of the working tree's .deb as version 1.0.0 and as version 1.1.0.
func Debs(t *testing.T) []string {
	t.Helper()
	return []string{
		filepath.Join(Dist(t, "1.0.0"), "lateral_1.0.0_amd64.deb"),
		filepath.Join(Dist(t, "1.1.0"), "lateral_1.1.0_amd64.deb"),
	}
}

// CopyFile copies a file, creates its parent directories, and sets its mode regardless of the umask.
func CopyFile(from, to string, mode os.FileMode) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.WriteFile(to, content, mode), os.Chmod(to, mode))
}

// Shell runs a script that must succeed, and returns its standard output.
func Shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	c := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...)
	c.Dir, c.Stderr = dir, &stderr
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &stderr)
	}
	return string(out)
}
