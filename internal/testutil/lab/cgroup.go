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

// Cgroup creates a cgroup v2 group, in which a nested systemd can create its own groups, and
// returns the open directory. When the test ends, the group's processes are killed and the group is
// removed.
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

// removeCgroupTree removes a control group and its descendants. It removes only directories,
// because the control files cannot be deleted.
func removeCgroupTree(dir string) error {
	inner, err := os.ReadDir(dir)
	for _, d := range inner {
		if d.IsDir() {
			err = errors.Join(err, removeCgroupTree(filepath.Join(dir, d.Name())))
		}
	}
	return errors.Join(err, unix.Rmdir(dir))
}
