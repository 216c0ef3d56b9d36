// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

// Package ci tests .ci/run in a small repository, in which steps that take no time stand in for the real ones.
package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"lateral/internal/testutil/lab"
)

func TestRun(t *testing.T) {
	for _, tool := range []string{"bash", "git", "awk", "timeout"} {
		if _, err := exec.LookPath(tool); err != nil {
			lab.Missing(t, "needs "+tool)
		}
	}
	scripts := filepath.Join(lab.Root(t), ".ci")
	testscript.Run(t, testscript.Params{Dir: "testdata", RequireExplicitExec: true, Setup: func(e *testscript.Env) error {
		return install(scripts, filepath.Join(e.WorkDir, ".ci"))
	}})
}

// install copies .ci/run and its helper scripts, and adds the fake CI steps from testdata/steps.
func install(from, to string) error {
	err := os.CopyFS(to, os.DirFS(filepath.Join("testdata", "steps")))
	if err != nil {
		return err
	}
	for _, name := range []string{"run", "versions", "steps.sh", "gotest.sh", "search.sh"} {
		text, err := os.ReadFile(filepath.Join(from, name))
		if err != nil {
			return err
		}
		err = os.WriteFile(filepath.Join(to, name), text, 0o644)
		if err != nil {
			return err
		}
	}
	return nil
}
