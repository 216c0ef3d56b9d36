// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"path/filepath"
	"testing"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/packagetest"
)

// TestClone clones the last commit, builds it with go install and as a .deb, and deletes the clone. The two
// binaries must then form a cluster that survives the loss of a host.
func TestClone(t *testing.T) {
	t.Parallel()
	c := process.New(t, process.Options{Program: "lateral"})
	dir := t.TempDir()
	packagetest.Shell(t, dir, `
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
