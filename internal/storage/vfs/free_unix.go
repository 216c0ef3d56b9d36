// SPDX-License-Identifier: Apache-2.0

//go:build linux || darwin || freebsd

package vfs

import (
	"golang.org/x/sys/unix"
)

func (OS) Free(dir string) (int64, error) {
	// Read the pending bytes first, so that a step that is freed in between is counted twice rather
	// than missed. Callers delete restore points if the result is too low.
	pending := PendingFrees(dir)
	var s unix.Statfs_t
	err := unix.Statfs(dir, &s)
	if err == nil && s.Blocks == 0 {
		return Unlimited, nil
	}
	return min(int64(s.Bavail)*int64(s.Bsize)+pending, Unlimited), err
}

// OnDifferentDisks reports whether two paths are known to be in different file systems.
func OnDifferentDisks(a, b string) bool {
	var first, second unix.Stat_t
	return unix.Stat(a, &first) == nil && unix.Stat(b, &second) == nil && first.Dev != second.Dev
}
