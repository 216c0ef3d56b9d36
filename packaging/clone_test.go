// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// shell runs a script that must succeed, and returns its standard output.
func shell(t *testing.T, dir, script string, args ...string) string {
	t.Helper()
	var errors strings.Builder
	c := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...)
	c.Dir, c.Stderr = dir, &errors
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", script, err, out, &errors)
	}
	return string(out)
}

// TestClone builds the last commit from a git URL in both ways of the README, and deletes the clone. One host
// then follows the README with the installed program, and one with that of the package.
func TestClone(t *testing.T) {
	t.Parallel()
	c := process.New(t, process.Options{Program: "lateral"})
	dir := t.TempDir()
	shell(t, dir, `
		git clone -q --depth 1 "file://$1" clone
		cd clone
		GOBIN=$2/bin go install ./cmd/lateral
		go run ./packaging -arch amd64 -format deb
		dpkg -x dist/lateral_*_amd64.deb "$2"
		rm -rf "$2/clone"`, lab.Root(t), dir)
	first, second := c.Hosts[0], c.Hosts[1]
	first.Program, second.Program = filepath.Join(dir, "bin/lateral"), filepath.Join(dir, "usr/bin/lateral")
	first.Boot()
	second.Boot()
	second.Type(first.Invite())
	c.AwaitMesh()
	first.Client().Expect("OK", "SET", "session:4711", "anna")
	second.Client().Expect("anna", "GET", "session:4711")
	second.Lateral("status", "--wait", "1m")
	first.Kill()
	second.Client().Expect("anna", "GETSET", "session:4711", "bert")
}

// TestRelease runs the script of the release workflow for one architecture.
func TestRelease(t *testing.T) {
	t.Parallel()
	needHelm(t)
	dist := filepath.Join(t.TempDir(), "dist")
	shell(t, "..", `packaging/release.sh 1.2.3-rc.1 "$1" -arch amd64`, dist)
	got := shell(t, dist, `
		sha256sum -c SHA256SUMS
		./lateral-linux-amd64 version
		helm template lateral-1.2.3-rc.1.tgz --kube-version 1.30.0 --set image.repository=lateral | grep image:`)
	for _, want := range []string{"lateral-linux-amd64: OK", "lateral_1.2.3.rc.1_amd64.deb: OK", "lateral-1.2.3.rc.1-1.x86_64.rpm: OK",
		"Containerfile: OK", "lateral 1.2.3-rc.1 (commit ", `image: "lateral:1.2.3-rc.1"`} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}
