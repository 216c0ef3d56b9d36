// SPDX-License-Identifier: Apache-2.0

package program

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

var built struct {
	sync.Once
	path string
	err  error
}

// Build builds the lateral binary, once per test process, and returns its path. The binary honours
// ClockFile, and uses the race detector if the test does. Build skips the test unless LATERAL_FULL
// is set. Unlike Main, it does not make the test binary link the product, which saves time in
// packages whose tests are usually all skipped.
func Build(t testing.TB) string {
	t.Helper()
	lab.Long(t)
	root, dir := lab.Root(t), lab.Tool(t, "program")
	built.Do(func() {
		lab.DependOnSource(t)
		disableRaceExitDelay()
		// Each test binary uses its own path, because go test runs packages in parallel.
		built.path = filepath.Join(dir, filepath.Base(os.Args[0]), "race-"+strconv.FormatBool(lab.Race()), "lateral")
		built.err = build(root, built.path)
	})
	if built.err != nil {
		t.Fatal(built.err)
	}
	return built.path
}

func build(root, path string) error {
	cmd := exec.Command("go", "build", "-race="+strconv.FormatBool(lab.Race()), "-tags="+lab.BuildSetting("-tags"),
		"-ldflags=-s -w", "-o", path, "./internal/testutil/program/lateral")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED="+lab.BuildSetting("CGO_ENABLED"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}
