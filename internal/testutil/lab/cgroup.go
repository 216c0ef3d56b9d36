// SPDX-License-Identifier: Apache-2.0

//go:build linux

package lab

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// Cgroup returns a new control group of version 2, in which a systemd may make its
// own, and which is removed with all that is in it.
func Cgroup(t testing.TB) *os.File {
	t.Helper()
	dir := ""
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		if _, err := os.Stat(root + "/cgroup.procs"); err != nil {
			continue
		}
		var err error
		dir, err = os.MkdirTemp(root, "lateral-test-")
		if err != nil {
			Missing(t, "needs a control group of its own: "+err.Error())
		}
	}
	if dir == "" {
		Missing(t, "needs control groups of version 2 below /sys/fs/cgroup")
	}
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.Close()
		_ = os.WriteFile(dir+"/cgroup.kill", []byte("1"), 0)
		Eventually(t, MaxWait, func() error { return removeCgroupTree(dir) })
	})
	return f
}

// removeCgroupTree removes a tree of control groups, in which directories alone can be
// removed.
func removeCgroupTree(dir string) error {
	inner, err := os.ReadDir(dir)
	for _, d := range inner {
		if d.IsDir() {
			err = errors.Join(err, removeCgroupTree(filepath.Join(dir, d.Name())))
		}
	}
	return errors.Join(err, unix.Rmdir(dir))
}
