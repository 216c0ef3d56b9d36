// SPDX-License-Identifier: Apache-2.0

// Package memlimit runs a process under a memory limit that the kernel enforces, as in a container.
package memlimit

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// A Group is a control group with a memory limit and without swap. The kernel kills a process in it that needs more.
type Group struct{ dir string }

var ownGroup = regexp.MustCompile(`(?m)^\d+:memory:(.*)$`)

// ErrUnavailable is wrapped by every error of New.
var ErrUnavailable = errors.New("needs root, and control groups with the memory controller")

// New creates a group with a memory limit in bytes. It supports both cgroup v1 and cgroup v2.
func New(bytes int64) (*Group, error) {
	g, err := create(bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return g, nil
}

func create(bytes int64) (*Group, error) {
	// With cgroup v2, only the root and groups without processes can have children with limits, so
	// create the group under the root. With cgroup v1, create it under this process's own group.
	parent, limit, swap := "/sys/fs/cgroup", "memory.max", "memory.swap.max"
	groups, err := os.ReadFile("/proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	if own := ownGroup.FindSubmatch(groups); own != nil {
		parent, limit, swap = filepath.Join(parent, "memory", string(own[1])), "memory.limit_in_bytes", "memory.swappiness"
	}
	dir, err := os.MkdirTemp(parent, "lateral-test-")
	if err != nil {
		return nil, err
	}
	g := &Group{dir}
	if err := g.set(limit, bytes); err != nil {
		return nil, errors.Join(err, g.Remove())
	}
	g.set(swap, 0) // the file is missing if the kernel has no swap support
	return g, nil
}

// set writes a value to one of the group's control files. It never creates the file, so it fails if
// the directory is not a control group.
func (g *Group) set(name string, value int64) error {
	file, err := os.OpenFile(filepath.Join(g.dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(file, value)
	return errors.Join(err, file.Close())
}

// Prefix returns arguments to put in front of a command line to run the command in the group. The
// wrapper execs the command, so the process ID stays the same.
func (g *Group) Prefix() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(g.dir, "cgroup.procs")}
}

// Remove deletes the group. All its processes must have exited.
func (g *Group) Remove() error { return os.Remove(g.dir) }
