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

// New returns a group in either version of control groups.
func New(bytes int64) (*Group, error) {
	g, err := create(bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return g, nil
}

func create(bytes int64) (*Group, error) {
	// In version 2 only a group without processes can have limited children, which leaves the root.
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
	g.set(swap, 0) // a kernel without swap lacks the file
	return g, nil
}

// set creates no file, so it fails in a directory that is no control group.
func (g *Group) set(name string, value int64) error {
	file, err := os.OpenFile(filepath.Join(g.dir, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(file, value)
	return errors.Join(err, file.Close())
}

// Prefix returns the words that precede a command line, so that it runs in the group with the same process ID.
func (g *Group) Prefix() []string {
	return []string{"sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(g.dir, "cgroup.procs")}
}

// Remove follows the end of the group's processes.
func (g *Group) Remove() error { return os.Remove(g.dir) }
